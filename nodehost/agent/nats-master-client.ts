/**
 * The default master client. It sends each report as a NATS request, and the reply contains the leading master's
 * requests for the host. Masters also publish such requests to the host's own subject. All messages are idempotent and
 * delivered at least once, so a lost message costs one report interval.
 */
import type { Bus, BusMessage, BusStatus, BusSubscription } from "../../shared/bus/port.js";
import { ServerSwitcher } from "../../shared/bus/server-switcher.js";
import {
  DISCOVER_DEPLOYMENT_SUBJECT,
  deltaReportSubject,
  discoverDeploymentReplySubject,
  fullReportSubject,
  hostRequestResultSubject,
  hostRequestSubject,
  registryGetSubject,
  registrySubject,
  rollCallSubject,
} from "../../shared/bus/subjects.js";
import { type Env, pause } from "../../shared/env/env.js";
import { errorText, OpError } from "../../shared/errors.js";
import { CALL_OPTIONS } from "../../shared/input/option-table.js";
import type { NodeHostInfo, ReportReply } from "../../shared/types/host-report.js";
import type { HostRequest } from "../../shared/types/host-request.js";
import type { ShardId } from "../../shared/types/ids.js";
import type { PresenceQuery, RegistryView } from "../../shared/types/registry.js";
import {
  decodeDiscoverReply,
  decodeHostRequest,
  decodeRegistryView,
  decodeReportReply,
  encodeDiscoverRequest,
  encodeHostDelta,
  encodeHostResult,
  encodeNodeHostInfo,
  encodeRegistryRequest,
} from "../../shared/wire/index.js";
import type { CallOptions } from "../api/options/call-options.js";
import type { IMasterClient, MasterClientHost } from "../api/options/imaster-client.js";
import { resolveCallTimeoutMs } from "../api/options/options.js";
import { omitFollowerMembership, ReportDeltaBuilder } from "./report-delta-builder.js";

const QUEUED_REQUESTS_MAX = 10_000;
const DISCOVER_WAIT_MS = 1_000;

export interface NatsMasterClientOptions {
  readonly bus: Bus;
  readonly env: Env;
  readonly host: MasterClientHost;
  readonly deploymentId: number;
  readonly reportIntervalMs: number;
  /**
   * Called when a report should be sent ahead of schedule: a request has arrived, the masters have asked all hosts to
   * report (a roll call), or the bus has connected.
   */
  readonly onPushed: () => void;
}

/**
 * After this many reports without a reply, the host asks the leading master whether it needs a full report instead of
 * only the changes. The host sends a full report only if the answer is yes, however late that answer arrives.
 *
 * The host does not simply send a full report, because the replies may be missing due to an overload of the masters. A
 * full report from every host would make that overload worse.
 */
const ASK_AFTER_FAILURES = 4;

/**
 * A host moves to another NATS server when it has heard no master for this many report intervals. Masters wait several
 * times as long before they change servers (master/loop/connectivity-monitor.ts), so that the hosts find the masters before the
 * masters move too.
 */
const MOVE_AFTER_INTERVALS = 1.5;
const MOVE_AFTER_MS_MIN = 1_000;
const SILENCE_TICK_MS = 250;

/** The default `IMasterClient`, through which a host exchanges reports and requests with its masters over NATS. */
export class NatsMasterClient implements IMasterClient {
  readonly name = "drumline-nats";
  readonly #options: NatsMasterClientOptions;
  readonly #queue = new Map<string, HostRequest>();
  readonly #subscriptions: BusSubscription[];
  readonly #deltas: ReportDeltaBuilder;
  /** Number of reports without a reply since the last reply. */
  #failures = 0;
  /** True if the leading master has asked for a full report. */
  #isAsked = false;
  /** The NATS subject on which the replies to `#askWhoLeads` arrive. Empty until that method is first called. */
  #leaderSubject = "";
  /** Sequence number of the last report message. One report may need two messages, if the master asks for more. */
  #sequence = 0;
  #levelStored: Promise<void> | undefined;
  /** Ends the wait for the reply to the last report. */
  #waiting = new AbortController();
  /**
   * Milliseconds since the last message of a master. A timer adds `SILENCE_TICK_MS` each time it fires, instead of
   * reading the clock. So a stall of this process adds little, and is not mistaken for a silence of the masters.
   */
  #silentMs = 0;
  /** The timeout of the last report, which equals the current report interval. */
  #intervalMs: number;

  constructor(options: NatsMasterClientOptions) {
    this.#options = options;
    this.#deltas = new ReportDeltaBuilder(options.reportIntervalMs, omitFollowerMembership);
    const { bus, env, deploymentId, host } = options;
    this.#intervalMs = options.reportIntervalMs;
    const onPush = (message: BusMessage): void => {
      this.#silentMs = 0;
      this.#enqueue(decodeHostRequest(message.payload));
      options.onPushed();
    };
    // A master sends a roll call after its election, and when it has initialised a new deployment. Nobody has answered
    // reports until then, so stop waiting for the reply to the last one.
    const onRollCall = (): void => {
      this.#waiting.abort();
      this.#waiting = new AbortController();
      options.onPushed();
    };
    let { connects } = bus.status();
    const help = "1 if this host is connected to NATS, and has all its subscriptions";
    const connected = env.metrics.gauge("drumline_bus_connected", help);
    connected.set(Number(bus.status().connected));
    const onStatus = (status: BusStatus): void => {
      connected.set(Number(status.connected));
      if (status.connects > connects) options.onPushed();
      connects = status.connects;
    };
    this.#subscriptions = [
      { close: bus.onStatus(onStatus) },
      ...(bus.move === undefined ? [] : [this.#watchSilence()]),
      bus.subscribe(rollCallSubject(deploymentId), onRollCall),
      bus.subscribe(hostRequestSubject(deploymentId, host.hostId), guarded(env, onPush)),
      bus.subscribe(
        registrySubject(deploymentId),
        guarded(env, (message) => this.#learn(message.payload)),
      ),
    ];
  }

  #watchSilence(): BusSubscription {
    const { bus, env } = this.#options;
    const search = new ServerSwitcher(bus, env, "the masters");
    const timer = env.timers.every(SILENCE_TICK_MS, () => {
      // The masters' silence is measured while the bus is connected. It is also measured while the NATS server refuses
      // a subscription, because switching to another server may help then. At all other times it is reset to 0.
      const { connected, lostSubscription } = bus.status();
      this.#silentMs = connected || lostSubscription !== undefined ? this.#silentMs + SILENCE_TICK_MS : 0;
      search.poll(this.#silentMs, Math.max(MOVE_AFTER_MS_MIN, MOVE_AFTER_INTERVALS * this.#intervalMs));
    });
    return { close: () => timer.cancel() };
  }

  stop(): Promise<void> {
    for (const subscription of this.#subscriptions) subscription.close();
    return Promise.resolve();
  }

  /** Ignores `url`, because the bus is already connected. */
  getDeploymentId(_url: string, options?: CallOptions): Promise<number> {
    return discoverDeployment(this.#options.bus, this.#options.env, options);
  }

  /**
   * Sends the changes since the last report, or a full report. If the master has missed changes and asks for them, this
   * method sends the missed changes immediately.
   */
  async sendNodeHostInfo(_url: string, info: NodeHostInfo, options?: CallOptions): Promise<void> {
    const timeoutMs = resolveCallTimeoutMs(options);
    this.#intervalMs = timeoutMs;
    const reply = await this.#first(info, timeoutMs);
    if (!reply.pullAll && reply.pullBuckets.length === 0) return;
    this.#deltas.ask(reply.pullBuckets);
    await this.#report(info, timeoutMs, reply.pullAll);
  }

  async #first(info: NodeHostInfo, timeoutMs: number): Promise<ReportReply> {
    if (this.#failures > 0 && this.#failures % ASK_AFTER_FAILURES === 0) this.#askWhoLeads();
    const whole = info.stopping || this.#isAsked;
    this.#isAsked = false;
    return await this.#report(info, timeoutMs, whole);
  }

  async #report(made: NodeHostInfo, timeoutMs: number, all: boolean): Promise<ReportReply> {
    const { bus, deploymentId, env, host } = this.#options;
    const askedMs = env.now();
    this.#sequence += 1;
    const info = { ...made, sequence: this.#sequence };
    const delta = all ? undefined : this.#deltas.next(info);
    const limit = { timeoutMs, signal: this.#waiting.signal };
    let sent: Promise<Uint8Array>;
    if (delta === undefined) {
      sent = bus.request(fullReportSubject(deploymentId), encodeNodeHostInfo(this.#deltas.whole(info)), limit);
    } else sent = bus.request(deltaReportSubject(deploymentId), encodeHostDelta(delta), limit);
    this.#failures += 1;
    const reply = decodeReportReply(await sent);
    this.#deltas.confirm();
    this.#failures = 0;
    this.#silentMs = 0;
    if (reply.timeMs) host.learnTime?.(reply.timeMs, askedMs);
    if (reply.downAfterMs) host.learnDownAfter?.(reply.downAfterMs);
    host.setSnapshotRate?.(reply.snapshotBytesPerSecond ?? 0);
    if (reply.refusal !== undefined) host.refuseDirectory(reply.refusal.code, reply.refusal.detail);
    // Not awaited, because a slow disk must not delay reports.
    if (reply.featureLevel) this.#levelStored = host.learnFeatureLevel?.(reply.featureLevel);
    if (reply.limits !== undefined) host.learnLimits?.(reply.limits, askedMs);
    if (reply.ancestry !== undefined) host.learnAncestry?.(reply.ancestry);
    for (const request of reply.requests) this.#enqueue(request);
    return reply;
  }

  /** Asks the leading master whether it needs a full report. Throws DL_ERR_BUS_LOST if the bus is down. */
  #askWhoLeads(): void {
    const { bus, env, host, deploymentId } = this.#options;
    if (this.#leaderSubject === "") {
      this.#leaderSubject = discoverDeploymentReplySubject(env.random.hex(8));
      const onAnswer = ({ payload }: BusMessage): void => {
        const answer = decodeDiscoverReply(payload);
        if (answer.deploymentId === deploymentId) this.#isAsked = !answer.takesDeltas;
      };
      this.#subscriptions.push(bus.subscribe(this.#leaderSubject, guarded(env, onAnswer)));
    }
    bus.publish(DISCOVER_DEPLOYMENT_SUBJECT, encodeDiscoverRequest(host.hostId, this.#leaderSubject));
  }

  async handleMasterRequests(): Promise<void> {
    const requests = [...this.#queue.values()];
    this.#queue.clear();
    const { bus, host, deploymentId, env } = this.#options;
    // Wait until the feature level is stored, so that a new shard starts at the deployment's current level.
    if (requests.length > 0) await this.#levelStored;
    await Promise.all(
      requests.map(async (request) => {
        const result = await host.execute(request);
        try {
          bus.publish(hostRequestResultSubject(deploymentId), encodeHostResult(result));
        } catch (error) {
          env.logger.debug({ error: errorText(error) }, "result not sent; the next report shows it");
        }
      }),
    );
  }

  readRegistry(afterShardId: ShardId, options?: CallOptions): Promise<RegistryView> {
    return this.#requestRegistry(afterShardId, options);
  }

  queryRegistry(query: PresenceQuery, options?: CallOptions): Promise<RegistryView> {
    return this.#requestRegistry(query, options);
  }

  async #requestRegistry(wanted: ShardId | PresenceQuery, options: CallOptions | undefined): Promise<RegistryView> {
    const { bus, deploymentId } = this.#options;
    const request = encodeRegistryRequest(wanted);
    const limit = { timeoutMs: resolveCallTimeoutMs(options) };
    return decodeRegistryView(await bus.request(registryGetSubject(deploymentId), request, limit));
  }

  /**
   * Handles a registry update from the masters. The host gets the addresses of all other hosts, because replicas need
   * them to find each other. The host also gets the whole update, and serves it to clients.
   */
  #learn(payload: Uint8Array): void {
    const { host } = this.#options;
    const view = decodeRegistryView(payload);
    this.#silentMs = 0;
    for (const { hostId, raftAddress, incarnation } of view.hosts) {
      if (hostId !== host.hostId) host.learnAddress(hostId, raftAddress, incarnation);
    }
    host.learnRegistry(view);
  }

  #enqueue(request: HostRequest): void {
    if (this.#queue.size < QUEUED_REQUESTS_MAX) this.#queue.set(request.requestId, request);
  }
}

/** Wraps a message handler, so that a message that cannot be decoded or handled is logged and dropped. */
function guarded(env: Env, handle: (message: BusMessage) => void): (message: BusMessage) => void {
  return (message) => {
    try {
      handle(message);
    } catch (error) {
      env.logger.warn({ subject: message.subject, error: errorText(error) }, "message from the bus dropped");
    }
  };
}

/**
 * Asks the masters on the bus for their deployment id. Throws if the answers differ, which means that two deployments
 * share the broker.
 */
export async function discoverDeployment(bus: Bus, env: Env, options?: CallOptions): Promise<number> {
  CALL_OPTIONS.check("discoverDeployment", options);
  const replyTo = discoverDeploymentReplySubject(env.random.hex(8));
  const answers = new Set<number>();
  const onAnswer = ({ payload }: BusMessage): void => void answers.add(decodeDiscoverReply(payload).deploymentId);
  const subscription = bus.subscribe(replyTo, guarded(env, onAnswer));
  try {
    await bus.ready({ timeoutMs: resolveCallTimeoutMs(options) });
    bus.publish(DISCOVER_DEPLOYMENT_SUBJECT, encodeDiscoverRequest("", replyTo, true));
    await pause(env.timers, DISCOVER_WAIT_MS);
  } finally {
    subscription.close();
  }
  const [first] = answers;
  if (first === undefined) throw new OpError("DL_ERR_UNREACHABLE", "no master answers on the bus");
  if (answers.size > 1) {
    const what = `masters of deployments ${[...answers].join(" and ")} answer on one bus; configure deploymentId`;
    throw new OpError("DL_ERR_DEPLOYMENT_MISMATCH", what);
  }
  return first;
}
