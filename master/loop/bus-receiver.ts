/**
 * Receives messages from the bus: full reports, deltas, results, and discovery requests. Every master processes all of
 * them, so that a new leader is immediately up to date, but only the leader replies. Invalid messages are counted and
 * dropped; they never throw.
 */
import type { Bus, BusMessage, BusSubscription } from "../../shared/bus/port.js";
import {
  DISCOVER_DEPLOYMENT_SUBJECT,
  deltaReportSubject,
  fullReportSubject,
  hostRequestResultSubject,
  registryGetSubject,
} from "../../shared/bus/subjects.js";
import type { Env } from "../../shared/env/env.js";
import { errorText } from "../../shared/errors.js";
import { LIMITS } from "../../shared/limits.js";
import type { SteppedComputation } from "../../shared/scheduling/sliced.js";
import type { TimeSlicer } from "../../shared/scheduling/time-slicer.js";
import { FEATURE_LEVEL_MAX, PEER_FEATURE_LEVEL_MIN } from "../../shared/types/features.js";
import type { FencingToken } from "../../shared/types/fencing-token.js";
import type { NodeHostInfo, ReportReply } from "../../shared/types/host-report.js";
import type { HostId, ShardId } from "../../shared/types/ids.js";
import type { PresenceQuery, RegistryView } from "../../shared/types/registry.js";
import {
  decodeDiscoverRequest,
  decodeHostDelta,
  decodeHostResult,
  decodeNodeHostInfoInSteps,
  decodeRegistryRequest,
  encodeDiscoverReply,
  encodeRegistryView,
  encodeReportReply,
} from "../../shared/wire/index.js";
import type {
  DeploymentClock,
  FailureDetector,
  ReportChecksumMismatch,
  ReportStore,
  ReportVerdict,
} from "../detect/index.js";
import type { OutageEvidence } from "../outages/index.js";
import type { AncestryKeeper } from "./ancestry-keeper.js";
import type { LimitDistributor } from "./limit-distributor.js";
import type { RequestDispatcher } from "./request-dispatcher.js";

export interface BusReceiverOptions {
  readonly env: Env;
  readonly slicer: Pick<TimeSlicer, "run">;
  readonly bus: Bus;
  readonly deploymentId: number;
  readonly detector: FailureDetector;
  readonly reports: ReportStore;
  readonly outages: Pick<OutageEvidence, "onReport">;
  readonly dispatcher: RequestDispatcher;
  /** Returns this master's term and lineage while it leads an initialised deployment; otherwise undefined. */
  readonly leading: () => FencingToken | undefined;
  /** Returns the page of the registry after a shard id, or the answer to a query. */
  readonly registry: (wanted: ShardId | PresenceQuery) => RegistryView;
  readonly clock: DeploymentClock;
  /**
   * How long a host may be silent before it is Down. Every reply to a report carries this value, and hosts derive their
   * report interval from it.
   */
  readonly downAfterMs: number;
  /**
   * Returns `MasterStateView.snapshotRate`: each host's bandwidth for snapshot transfers in bytes per second, or 0 if
   * each host uses its own setting. Every reply carries this value.
   */
  readonly snapshotRate: () => number;
  readonly ancestry: Pick<AncestryKeeper, "tell">;
  /** The feature level in force, which every reply carries. */
  readonly featureLevel: () => number;
  readonly limits: Pick<LimitDistributor, "newsFor">;
  /** Called when an accepted report has changed the report store. */
  readonly onReport: () => void;
  readonly apiAddresses: () => readonly string[];
  /** Called for a report or delta that is processed although its signature is missing or not valid. */
  readonly onUnverified: (hostId: HostId, reason: string) => void;
  /** Number of shard members that this host has or will have, according to shard 0. */
  readonly membersOn: (hostId: HostId) => number;
}

const PULLS_MAX = 32;
/** If more than this many reports are waiting to be processed, the master does not ask hosts for missing data. */
const WAITING_MAX = 64;
/** A host that has not answered a request for data within this time no longer counts towards `PULLS_MAX`. */
const PULL_LEASE_MS = 2_000;

interface Heard {
  readonly verdict: ReportVerdict | undefined;
  readonly pull: ReportChecksumMismatch | undefined;
}

/** Receives and processes the messages that hosts and clients send to the masters over NATS. */
export class BusReceiver {
  readonly #options: BusReceiverOptions;
  #subscriptions: BusSubscription[] = [];
  #malformed = 0;
  /** Hosts that were asked for missing data, with the time of the request. */
  readonly #pulls = new Map<HostId, number>();
  /** Hosts whose deltas (partial reports) do not match the report store, because earlier data is missing. */
  readonly #incomplete = new Set<HostId>();
  /**
   * Queue of the reports and deltas that are not processed yet. A host's messages must be processed in the order of
   * arrival, so a small delta must not overtake a large report that takes several steps.
   */
  readonly #waiting: SteppedComputation<void>[] = [];
  /** True if the last report was dropped because too many are waiting. */
  #isBehind = false;
  /**
   * The last time at which a host of an older version sent a delta (a partial report) before this master had its full
   * report. Such a host limits the feature level; see `levelOfUnreportedHosts`.
   */
  #olderUnreportedMs = Number.NEGATIVE_INFINITY;

  constructor(options: BusReceiverOptions) {
    this.#options = options;
  }

  /** Number of invalid messages. */
  get malformed(): number {
    return this.#malformed;
  }

  /**
   * Returns the highest feature level to which the deployment may be raised, as far as unreported hosts are concerned.
   * A host is unreported if this master has deltas (partial reports) from it, but no full report.
   *
   * If an unreported host of an older version was heard in the last `withinMs`, the result is the floor.
   * Otherwise it is `FEATURE_LEVEL_MAX`.
   */
  levelOfUnreportedHosts(withinMs: number): number {
    return this.#options.env.now() - this.#olderUnreportedMs < withinMs ? PEER_FEATURE_LEVEL_MIN : FEATURE_LEVEL_MAX;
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
    function* steps(
      handle: (message: BusMessage) => SteppedComputation<void>,
      message: BusMessage,
    ): SteppedComputation<void> {
      try {
        yield* handle(message);
      } catch (error) {
        drop(message, error);
      }
    }
    const inTurn = (handle: (message: BusMessage) => SteppedComputation<void>) => (message: BusMessage) => {
      const isTaken = this.#waiting.length < LIMITS.reportsWaitingMax;
      if (isTaken && this.#waiting.push(steps(handle, message)) === 1) void slicer.run(this.#readAll(), "urgent");
      if (!isTaken && !this.#isBehind)
        drop(message, `${this.#waiting.length} wait to be read; so are those that follow`);
      this.#isBehind = !isTaken;
    };
    this.#subscriptions = [
      bus.subscribe(
        fullReportSubject(deploymentId),
        inTurn((m) => this.#report(m)),
      ),
      bus.subscribe(
        deltaReportSubject(deploymentId),
        inTurn((m) => this.#delta(m)),
      ),
      bus.subscribe(
        hostRequestResultSubject(deploymentId),
        guarded((m) => this.#result(m)),
      ),
      bus.subscribe(
        registryGetSubject(deploymentId),
        guarded((m) => this.#registryGet(m)),
      ),
      bus.subscribe(
        DISCOVER_DEPLOYMENT_SUBJECT,
        guarded((m) => this.#discover(m)),
      ),
    ];
  }

  stop(): void {
    for (const subscription of this.#subscriptions) subscription.close();
    this.#waiting.length = 0;
  }

  /**
   * Processes the queued reports. Yields even before the first step, because hundreds of reports may arrive in one
   * iteration of the event loop. Without that first yield, each report would be processed on arrival, outside of the
   * time slices.
   */
  *#readAll(): SteppedComputation<void> {
    while (this.#waiting.length > 0) {
      yield;
      if (this.#waiting[0]?.next().done === true) this.#waiting.shift();
    }
  }

  /**
   * Processes a full report. It is decoded in several steps but applied in a single step, so that no partial report is
   * visible.
   */
  *#report(message: BusMessage): SteppedComputation<void> {
    const { env, detector, reports, deploymentId } = this.#options;
    const info = yield* decodeNodeHostInfoInSteps(message.payload);
    if (info.deploymentId !== deploymentId) return;
    if (message.unverified !== undefined) this.#options.onUnverified(info.hostId, message.unverified);
    this.#pulls.delete(info.hostId);
    const verdict = detector.onReport(info, env.now());
    if (verdict === "accepted") {
      this.#incomplete.delete(info.hostId);
      this.#options.clock.observe(info.hostId, info, env.now());
      const isFirst = reports.of(info.hostId) === undefined;
      this.#options.outages.onReport(info, env.now());
      reports.onReport(info);
      this.#tellNews(info);
      // The first report of a host may change no shard. Start a cycle anyway, so that the host gets registered.
      if (isFirst) this.#options.onReport();
    }
    this.#answer(message, info, { verdict, pull: undefined });
  }

  /**
   * Processes a delta, which is a partial report. A delta does not count as a sign of life until this master has a full
   * report of the host. Otherwise the host would count as reporting while most of its replicas are unknown to this
   * master, and those replicas would look lost.
   */
  // biome-ignore lint/correctness/useYield: one step
  *#delta(message: BusMessage): SteppedComputation<void> {
    const { env, detector, reports, deploymentId } = this.#options;
    const delta = decodeHostDelta(message.payload);
    const { info } = delta;
    if (info.deploymentId !== deploymentId) return;
    if (message.unverified !== undefined) this.#options.onUnverified(info.hostId, message.unverified);
    this.#pulls.delete(info.hostId);
    if (!reports.takesDelta(info)) {
      reports.onDeltaOnlyHost(info);
      if (info.featureLevel < FEATURE_LEVEL_MAX) this.#olderUnreportedMs = env.now();
      this.#incomplete.add(info.hostId);
      this.#answer(message, info, { verdict: undefined, pull: { all: true, buckets: [] } });
      return;
    }
    const verdict = detector.onReport(info, env.now());
    if (verdict === "accepted") this.#options.outages.onReport(info, env.now());
    const pull = verdict === "accepted" ? reports.onDelta(delta) : undefined;
    if (pull !== undefined) this.#incomplete.add(info.hostId);
    else if (verdict === "accepted") this.#incomplete.delete(info.hostId);
    if (verdict === "accepted") {
      this.#options.clock.observe(info.hostId, info, env.now());
      this.#tellNews(info);
    }
    this.#answer(message, info, { verdict, pull });
  }

  /**
   * Records the host's load, and starts a cycle of the leader loop if reports have changed, the host has pending
   * requests, or the report may end the warm-up.
   */
  #tellNews({ hostId, load }: NodeHostInfo): void {
    const { env, reports, dispatcher, detector, onReport } = this.#options;
    reports.history.note(hostId, load, env.now());
    if (reports.hasChanged || detector.isWarmingUp || dispatcher.requestsFor(hostId).length > 0) onReport();
  }

  /** Replies to a report if this master leads. `verdict` is undefined if the report was not evaluated. */
  #answer(message: BusMessage, { hostId, limitsDigest }: NodeHostInfo, { verdict, pull }: Heard): void {
    const { leading, dispatcher, clock, env, downAfterMs } = this.#options;
    const fence = leading();
    if (fence === undefined) return;
    const asks = pull !== undefined && this.#mayPull(hostId);
    const limits = this.#options.limits.newsFor(hostId, limitsDigest);
    const ancestry = this.#options.ancestry.tell(hostId);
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
      ...(limits && { limits }),
      ...(ancestry && { ancestry }),
    };
    message.respond?.(encodeReportReply(reply));
  }

  /**
   * Returns the error to send to a host in reply to its report, if any. A host that learns of its removal never uses
   * its directory again. But a removed host's replicas may still count in their shards' quorums, so the host is told of
   * its removal only when no shard needs it anymore.
   */
  #refusalOf(hostId: HostId, verdict: ReportVerdict): ReportReply["refusal"] {
    const { detector, reports, membersOn } = this.#options;
    const refusal = detector.refusalOf(hostId, verdict);
    if (refusal !== undefined || verdict !== "accepted" || !detector.isRemoved(hostId)) return refusal;
    const [running] = reports.replicasOn(hostId);
    if (running !== undefined || membersOn(hostId) > 0) return undefined;
    return { code: "DL_ERR_HOST_REMOVED", detail: "an operator removed this host permanently" };
  }

  /**
   * True if this host may be asked for missing data now. Only a limited number of hosts are asked at the same time, so
   * that a new leader is not overloaded.
   */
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
    const wanted = decodeRegistryRequest(message.payload);
    if (leading() !== undefined) message.respond?.(encodeRegistryView(registry(wanted)));
  }

  #discover(message: BusMessage): void {
    const { bus, deploymentId, apiAddresses, leading } = this.#options;
    const { hostId, replyTo, anyMaster } = decodeDiscoverRequest(message.payload);
    if (leading() === undefined && !anyMaster) return;
    const takesDeltas = !(this.#incomplete.has(hostId) && this.#mayPull(hostId));
    bus.publish(replyTo, encodeDiscoverReply({ deploymentId, masters: apiAddresses(), takesDeltas }));
  }
}
