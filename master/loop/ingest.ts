/**
 * Receives messages from the bus: full reports, deltas, results, and discovery requests. Every master processes all of
 * them, so that a new leader is immediately up to date, but only the leader replies. Invalid messages are counted and
 * dropped; they never throw.
 */
import type { Bus, BusMessage, BusSubscription } from "../../shared/bus/port.js";
import {
  DISCOVER_SUBJECT,
  deltaSubject,
  registryGetSubject,
  reportSubject,
  resultSubject,
} from "../../shared/bus/subjects.js";
import type { Env } from "../../shared/env/env.js";
import { errorText } from "../../shared/errors.js";
import { LIMITS } from "../../shared/limits.js";
import type { Sliced } from "../../shared/scheduling/sliced.js";
import type { Slicer } from "../../shared/scheduling/slicer.js";
import type { NodeHostInfo, RegistryView, ReportReply } from "../../shared/types/control.js";
import { FEATURE_LEVEL, HOSTS_LEVEL_MIN } from "../../shared/types/features.js";
import type { HostId, ShardId } from "../../shared/types/ids.js";
import {
  decodeDiscoverRequest,
  decodeHostDelta,
  decodeHostResult,
  decodeRegistryRequest,
  encodeDiscoverReply,
  encodeRegistryView,
  encodeReportReply,
  readNodeHostInfo,
} from "../../shared/wire/index.js";
import type { DeploymentClock, FailureDetector, Mismatch, ReportStore, ReportVerdict } from "../detect/index.js";
import type { Dispatcher } from "./request-dispatch.js";

export interface IngestOptions {
  readonly env: Env;
  readonly slicer: Pick<Slicer, "run">;
  readonly bus: Bus;
  readonly deploymentId: number;
  readonly detector: FailureDetector;
  readonly reports: ReportStore;
  readonly dispatcher: Dispatcher;
  /** Fence of this master while it leads an initialised deployment; otherwise undefined. */
  readonly leading: () => { readonly term: number; readonly lineage: number } | undefined;
  /** Returns one page of the registry. */
  readonly registry: (afterShardId: ShardId) => RegistryView;
  readonly clock: DeploymentClock;
  /** Silence after which a host is Down. Every reply carries it, and hosts derive their report interval from it. */
  readonly downAfterMs: number;
  /** MasterView.snapshotRate, which every reply carries. */
  readonly snapshotRate: () => number;
  /** The feature level in force, which every reply carries. */
  readonly featureLevel: () => number;
  /** Called when an accepted report has changed the report store. */
  readonly onReport: () => void;
  readonly apiAddresses: () => readonly string[];
  /** Called for an accepted report whose signature is missing or not valid. */
  readonly onUnverified: (hostId: HostId, reason: string) => void;
  /** Number of shard members that this host has or will have, according to shard 0. */
  readonly membersOn: (hostId: HostId) => number;
}

const PULLS_MAX = 32;
/** With more waiting reports than this, the master requests no additional data. */
const WAITING_MAX = 64;
/** A host that has not answered a request for data within this time no longer counts towards `PULLS_MAX`. */
const PULL_LEASE_MS = 2_000;

interface Heard {
  readonly verdict: ReportVerdict | undefined;
  readonly pull: Mismatch | undefined;
}

export class Ingest {
  readonly #options: IngestOptions;
  #subscriptions: BusSubscription[] = [];
  #malformed = 0;
  /** Hosts that were asked for missing data, with the time of the request. */
  readonly #pulls = new Map<HostId, number>();
  /** Hosts whose deltas do not match the report store, because earlier data is missing. */
  readonly #incomplete = new Set<HostId>();
  /** Reports that are not read yet. Those of a host must be processed in their order, whatever their size. */
  readonly #waiting: Sliced<void>[] = [];
  /** True if the last report was dropped because too many are waiting. */
  #isBehind = false;
  /** Time of the last delta that a host of an older version sent before its first full report. */
  #olderUnreportedMs = Number.NEGATIVE_INFINITY;

  constructor(options: IngestOptions) {
    this.#options = options;
  }

  /** Number of invalid messages. */
  get malformed(): number {
    return this.#malformed;
  }

  /**
   * The highest feature level allowed by the hosts that have sent only deltas, and no full report, in the last
   * `withinMs`.
   */
  levelOfUnreportedHosts(withinMs: number): number {
    return this.#options.env.now() - this.#olderUnreportedMs < withinMs ? HOSTS_LEVEL_MIN - 1 : FEATURE_LEVEL;
  }

  start(): void {
    const { bus, deploymentId, slicer } = this.#options;
    const drop = ({ subject }: BusMessage, error: unknown): void => {
      this.#malformed += 1;
      this.#options.env.logger.warn({ subject, error: errorText(error) }, "message from the bus dropped");
    };
    const guarded = (handle: (message: BusMessage) => void) => (message: BusMessage) => {
      try {
        handle(message);
      } catch (error) {
        drop(message, error);
      }
    };
    function* steps(handle: (message: BusMessage) => Sliced<void>, message: BusMessage): Sliced<void> {
      try {
        yield* handle(message);
      } catch (error) {
        drop(message, error);
      }
    }
    const inTurn = (handle: (message: BusMessage) => Sliced<void>) => (message: BusMessage) => {
      const isTaken = this.#waiting.length < LIMITS.reportsWaitingMax;
      if (isTaken && this.#waiting.push(steps(handle, message)) === 1) void slicer.run(this.#readAll(), "urgent");
      if (!isTaken && !this.#isBehind)
        drop(message, `${this.#waiting.length} wait to be read; so are those that follow`);
      this.#isBehind = !isTaken;
    };
    this.#subscriptions = [
      bus.subscribe(
        reportSubject(deploymentId),
        inTurn((m) => this.#report(m)),
      ),
      bus.subscribe(
        deltaSubject(deploymentId),
        inTurn((m) => this.#delta(m)),
      ),
      bus.subscribe(
        resultSubject(deploymentId),
        guarded((m) => this.#result(m)),
      ),
      bus.subscribe(
        registryGetSubject(deploymentId),
        guarded((m) => this.#registryGet(m)),
      ),
      bus.subscribe(
        DISCOVER_SUBJECT,
        guarded((m) => this.#discover(m)),
      ),
    ];
  }

  stop(): void {
    for (const subscription of this.#subscriptions) subscription.close();
    this.#waiting.length = 0;
  }

  /** Yields before the first step, too, because hundreds of reports may arrive in one round of the event loop. */
  *#readAll(): Sliced<void> {
    while (this.#waiting.length > 0) {
      yield;
      if (this.#waiting[0]?.next().done === true) this.#waiting.shift();
    }
  }

  /** Decodes the report in steps, but applies it in one, so that no partial report is visible. */
  *#report(message: BusMessage): Sliced<void> {
    const { env, detector, reports, deploymentId } = this.#options;
    const info = yield* readNodeHostInfo(message.payload);
    if (info.deploymentId !== deploymentId) return;
    if (message.unverified !== undefined) this.#options.onUnverified(info.hostId, message.unverified);
    this.#pulls.delete(info.hostId);
    const verdict = detector.onReport(info, env.now());
    if (verdict === "accepted") {
      this.#incomplete.delete(info.hostId);
      this.#options.clock.observe(info.hostId, info, env.now());
      const isFirst = reports.of(info.hostId) === undefined;
      reports.onReport(info);
      this.#tellNews(info);
      // A new host changes no shard, but waits to be registered.
      if (isFirst) this.#options.onReport();
    }
    this.#answer(message, info.hostId, { verdict, pull: undefined });
  }

  /**
   * A delta does not count as a sign of life until this master has a full report of the host. Otherwise the replicas
   * that the delta omits would look lost.
   */
  // biome-ignore lint/correctness/useYield: one step
  *#delta(message: BusMessage): Sliced<void> {
    const { env, detector, reports, deploymentId } = this.#options;
    const delta = decodeHostDelta(message.payload);
    const { info } = delta;
    if (info.deploymentId !== deploymentId) return;
    if (message.unverified !== undefined) this.#options.onUnverified(info.hostId, message.unverified);
    this.#pulls.delete(info.hostId);
    if (!reports.takesDelta(info)) {
      reports.onDeltaOnlyHost(info);
      if (info.featureLevel < FEATURE_LEVEL) this.#olderUnreportedMs = env.now();
      this.#incomplete.add(info.hostId);
      this.#answer(message, info.hostId, { verdict: undefined, pull: { all: true, buckets: [] } });
      return;
    }
    const verdict = detector.onReport(info, env.now());
    const pull = verdict === "accepted" ? reports.onDelta(delta) : undefined;
    if (pull !== undefined) this.#incomplete.add(info.hostId);
    else if (verdict === "accepted") this.#incomplete.delete(info.hostId);
    if (verdict === "accepted") {
      this.#options.clock.observe(info.hostId, info, env.now());
      this.#tellNews(info);
    }
    this.#answer(message, info.hostId, { verdict, pull });
  }

  /** Repeated reports without changes do not start a cycle, unless requests to the host are open. */
  #tellNews({ hostId, load }: NodeHostInfo): void {
    const { env, reports, dispatcher, onReport } = this.#options;
    reports.history.note(hostId, load, env.now());
    if (reports.hasChanged || dispatcher.requestsFor(hostId).length > 0) onReport();
  }

  /** `verdict` is undefined if the report was not evaluated. */
  #answer(message: BusMessage, hostId: HostId, { verdict, pull }: Heard): void {
    const { leading, dispatcher, clock, env, downAfterMs } = this.#options;
    const fence = leading();
    if (fence === undefined) return;
    const asks = pull !== undefined && this.#mayPull(hostId);
    const reply: ReportReply = {
      masterTerm: fence.term,
      masterLineage: fence.lineage,
      requests: verdict === "accepted" ? dispatcher.requestsFor(hostId) : [],
      refusal: verdict === undefined ? undefined : this.#refusalOf(hostId, verdict),
      pullBuckets: asks ? pull.buckets : [],
      pullAll: asks && pull.all,
      timeMs: clock.time(env.now()),
      downAfterMs,
      snapshotBytesPerSecond: this.#options.snapshotRate(),
      featureLevel: this.#options.featureLevel(),
    };
    message.respond?.(encodeReportReply(reply));
  }

  /**
   * A host that learns of its removal never uses its directory again. So it is told only when no shard needs it,
   * because until then its replicas count in their quorums.
   */
  #refusalOf(hostId: HostId, verdict: ReportVerdict): ReportReply["refusal"] {
    const { detector, reports, membersOn } = this.#options;
    const refusal = detector.refusalOf(hostId, verdict);
    if (refusal !== undefined || verdict !== "accepted" || !detector.isRemoved(hostId)) return refusal;
    const [running] = reports.replicasOn(hostId);
    if (running !== undefined || membersOn(hostId) > 0) return undefined;
    return { code: "DL_ERR_HOST_REMOVED", detail: "an operator removed this host permanently" };
  }

  /** Limits the number of hosts that are asked for data at the same time, so that a new leader is not overloaded. */
  #mayPull(hostId: HostId): boolean {
    if (this.#waiting.length > WAITING_MAX) return false;
    const nowMs = this.#options.env.now();
    for (const [other, askedMs] of this.#pulls) if (nowMs - askedMs > PULL_LEASE_MS) this.#pulls.delete(other);
    if (this.#pulls.size >= PULLS_MAX) return false;
    this.#pulls.set(hostId, nowMs);
    return true;
  }

  #result(message: BusMessage): void {
    this.#options.dispatcher.onResult(decodeHostResult(message.payload));
  }

  #registryGet(message: BusMessage): void {
    const { leading, registry } = this.#options;
    const { afterShardId } = decodeRegistryRequest(message.payload);
    if (leading() !== undefined) message.respond?.(encodeRegistryView(registry(afterShardId)));
  }

  #discover(message: BusMessage): void {
    const { bus, deploymentId, apiAddresses, leading } = this.#options;
    const { hostId, replyTo, anyMaster } = decodeDiscoverRequest(message.payload);
    if (leading() === undefined && !anyMaster) return;
    const takesDeltas = !(this.#incomplete.has(hostId) && this.#mayPull(hostId));
    bus.publish(replyTo, encodeDiscoverReply({ deploymentId, masters: apiAddresses(), takesDeltas }));
  }
}
