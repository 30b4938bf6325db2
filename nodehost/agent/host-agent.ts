/**
 * The reporting loop of a host. It sends reports to the masters, carries out their requests, and reports again as soon
 * as a request is done. Without masters, the host continues to serve.
 */
import type { Env, TimerHandle } from "../../shared/env/env.js";
import { errorText, hasErrorCode } from "../../shared/errors.js";
import type { NodeHostInfo } from "../../shared/types/host-report.js";
import type { ShardId } from "../../shared/types/ids.js";
import type { ClusterInfo } from "../../shared/types/replica-report.js";
import { hasJustBegunConnecting, isMemberNearlyCaughtUp } from "../../shared/types/report-rows.js";
import type { IMasterClient } from "../api/options/imaster-client.js";

/** The dependencies and the report interval of a `HostAgent`. */
export interface HostAgentOptions {
  readonly client: IMasterClient;
  readonly url: string;
  readonly env: Env;
  /** Time between regular reports. It may change, so the agent reads it again before each report. */
  readonly reportIntervalMs: number;
  /** Creates the current report. */
  readonly info: (sequence: number, stopping: boolean) => Promise<NodeHostInfo>;
  /**
   * Returns the current report row of one replica, or undefined if the replica does not run. Without this function, the
   * masters learn of a finished snapshot transfer only from the next regular report.
   */
  readonly rowOf?: (shardId: ShardId) => ClusterInfo | undefined;
  /** Called when the masters have answered a report. */
  readonly onAnswered?: () => void;
}

/**
 * The shorter time between reports that applies in two cases:
 * - A new replica has no leader yet. This case lasts at most one regular report interval after the last call of `poke`,
 *   which is called, for example, when a request of the masters arrives.
 * - The host is connecting to a new peer.
 */
const STARTING_MS = 200;
/**
 * Every `pollMs`, this host polls the snapshot transfers that it sends or receives. It polls at most `max` transfers.
 */
const TRANSFERS = { pollMs: 100, max: 16 };
/**
 * Building a report visits every replica. A host with many replicas therefore pauses before it sends another report
 * ahead of schedule. Otherwise a stream of requests from the masters would keep it busy with reporting. For example, a
 * host with 3,000 replicas pauses for 120 ms.
 */
const PAUSE = { fromReplicas: 250, msPerReplica: 0.04, maxMs: 500 };

/** Runs on a host: sends the host's reports to the masters, and starts the requests that they send back. */
export class HostAgent {
  readonly #options: HostAgentOptions;
  #timer: TimerHandle | undefined;
  #sequence = 0;
  #stopping = false;
  #reporting = false;
  #isReportPending = false;
  #areMastersLost = false;
  #isStarted = false;
  /** Time of the last `poke`, which sends a report ahead of schedule. */
  #pokedMs = Number.NEGATIVE_INFINITY;
  #soon: TimerHandle | undefined;
  #transferPoll: TimerHandle | undefined;
  #pause: TimerHandle | undefined;
  #replicas = 0;

  constructor(options: HostAgentOptions) {
    this.#options = options;
  }

  start(): void {
    this.#isStarted = true;
    this.schedule();
    this.#report();
  }

  /** Schedules the next report. Call it when the interval has changed. */
  schedule(): void {
    if (this.#stopping) return;
    const { env, reportIntervalMs } = this.#options;
    this.#timer?.cancel();
    // Vary the delay randomly by ± 10 %, so that the hosts do not all report at the same time.
    const delayMs = reportIntervalMs * (0.9 + env.random.next() * 0.2);
    this.#timer = env.timers.after(delayMs, () => {
      this.schedule();
      this.#report();
    });
  }

  /** Sends a last report, so that the masters know immediately that the host is stopping. */
  async stop(): Promise<void> {
    this.#stopping = true;
    this.#timer?.cancel();
    this.#pause?.cancel();
    this.#soon?.cancel();
    this.#transferPoll?.cancel();
    const timeoutMs = Math.min(1_000, this.#options.reportIntervalMs);
    try {
      await this.#options.client.sendNodeHostInfo(this.#options.url, await this.#info(), { timeoutMs });
    } catch (error) {
      this.#options.env.logger.debug({ error: errorText(error) }, "stopping without telling a master");
    }
    await this.#options.client.stop();
  }

  /** Called when requests of the masters arrive. Sends a report immediately, and then carries out the requests. */
  poke(): void {
    if (!this.#isStarted) return;
    this.#pokedMs = this.#options.env.now();
    this.#report();
  }

  /**
   * Sends a report when a local replica becomes the leader, or has a leader again after an outage. The masters cannot
   * change a shard until they know its leader.
   */
  onElected(): void {
    if (this.#isStarted) this.#report();
  }

  #report(): void {
    if (this.#stopping) return;
    if (this.#reporting) {
      this.#isReportPending = true;
      return;
    }
    this.#reporting = true;
    const { env } = this.#options;
    this.#cycle()
      .catch((error: unknown) => env.logger.error({ error: errorText(error) }, "report cycle failed"))
      .finally(() => {
        const pauseMs = Math.min(PAUSE.msPerReplica * this.#replicas, PAUSE.maxMs, this.#options.reportIntervalMs / 4);
        if (this.#stopping || this.#replicas < PAUSE.fromReplicas) this.#allowNextReport();
        else this.#pause = env.timers.after(pauseMs, () => this.#allowNextReport());
      });
  }

  #allowNextReport(): void {
    this.#reporting = false;
    if (!this.#isReportPending) return;
    this.#isReportPending = false;
    this.#report();
  }

  async #cycle(): Promise<void> {
    const { client, url, env, reportIntervalMs } = this.#options;
    try {
      const info = await this.#info();
      this.#replicas = info.clusterInfo.length;
      await client.sendNodeHostInfo(url, info, { timeoutMs: reportIntervalMs });
      this.#options.onAnswered?.();
      this.#reportAgainIfStarting(info);
      this.#watchTransfers(info);
      if (this.#areMastersLost) env.logger.info({}, "masters answer again");
      this.#areMastersLost = false;
    } catch (error) {
      // The first report may be sent while the bus is still connecting, which needs no warning.
      const isEarly = this.#sequence === 1 && hasErrorCode(error, "DL_ERR_BUS_LOST");
      const isSuperseded = hasErrorCode(error, "DL_ERR_CANCELED");
      if (!this.#areMastersLost && !isEarly && !isSuperseded) {
        env.logger.warn({ error: errorText(error) }, "no master answers; still serving, and retrying");
        this.#areMastersLost = true;
      }
    }
    this.#handle();
  }

  /**
   * Reports again soon while the masters wait for one of two events: the first leader of a new shard, or the result of
   * connecting to a new peer. The host reports early whenever it has carried out a request from the masters, but these
   * events do not coincide with the end of a request. So the masters might otherwise wait for the next regular report.
   */
  #reportAgainIfStarting({ clusterInfo, contacts = [] }: NodeHostInfo): void {
    const { env, reportIntervalMs } = this.#options;
    const lacksLeader = ({ fault, leaderId, pending, isLeader }: ClusterInfo): boolean =>
      fault === "" && (leaderId === 0 || (isLeader && pending));
    const isElecting = env.now() - this.#pokedMs <= reportIntervalMs && clusterInfo.some(lacksLeader);
    if (this.#stopping || !(isElecting || contacts.some(hasJustBegunConnecting))) return;
    this.#soon?.cancel();
    this.#soon = env.timers.after(STARTING_MS, () => this.#report());
  }

  /**
   * Polls the snapshot transfers of this host, and sends a report when a transfer ends. The masters take the next step
   * of a repair, and start the next transfer, when both sender and receiver have reported the end. A finished request
   * of the masters triggers an early report, but no request finishes when a transfer ends, so this host has to poll.
   */
  #watchTransfers({ clusterInfo }: NodeHostInfo): void {
    const { env, rowOf, reportIntervalMs } = this.#options;
    const isTransferring = (row: ClusterInfo | undefined): boolean =>
      row !== undefined && hasTransfer(row, reportIntervalMs);
    const shardIds = clusterInfo
      .filter(isTransferring)
      .slice(0, TRANSFERS.max)
      .map(({ shardId }) => shardId);
    this.#transferPoll?.cancel();
    if (this.#stopping || rowOf === undefined || shardIds.length === 0) return;
    this.#transferPoll = env.timers.every(TRANSFERS.pollMs, () => {
      if (shardIds.every((shardId) => isTransferring(rowOf(shardId)))) return;
      this.#transferPoll?.cancel();
      this.#report();
    });
  }

  /**
   * Starts the queued requests of the masters without waiting for them. A request must not delay the next report,
   * because the request may take longer than the masters are willing to wait for that report.
   */
  #handle(): void {
    const { client, env } = this.#options;
    if (this.#stopping) return;
    client.handleMasterRequests().catch((error: unknown) => {
      env.logger.error({ error: errorText(error) }, "carrying out requests failed");
    });
  }

  #info(): Promise<NodeHostInfo> {
    this.#sequence += 1;
    return this.#options.info(this.#sequence, this.#stopping);
  }
}

/**
 * True if the replica takes part in a snapshot transfer, as the receiver or as the sender. It is the receiver if it
 * waits for its first data. It is the sender if it leads a shard in which a non-voting member is still catching up, and
 * that member has responded within `heardMs`.
 */
function hasTransfer(row: ClusterInfo, heardMs: number): boolean {
  if (row.pending) return row.fault === "";
  return row.progress.some(
    (member) =>
      row.membership?.nonVotings.has(member.replicaId) &&
      member.silentMs <= heardMs &&
      !isMemberNearlyCaughtUp(row, member),
  );
}
