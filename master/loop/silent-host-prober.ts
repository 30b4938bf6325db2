/**
 * Sends API probes to the hosts that are silent on NATS. A probe asks a host, on its API port, which replicas it runs.
 * Probes are also relayed through other hosts, because the direct link from this master may be broken. The failure
 * detector gets the result of each probe.
 *
 * Invariants:
 * - An answer counts only if it carries the expected host id and deployment id.
 * - An answer does not count as a report. At first it only prevents actions: the masters do not declare a quorum lost,
 *   give up a replica or remove the host. They act on an answer only if the host stays silent on NATS for `downMs`.
 *   They may then move leaders off the host (cut-off-leaders.ts), or replace its members (`trackStranded` in
 *   member-facts.ts).
 */
import { Access, type ClientAccess } from "../../shared/access/index.js";
import { ASK_MS, fetchHostIdentity, RELAY_MS } from "../../shared/client/port.js";
import { type Env, waitAtMost } from "../../shared/env/env.js";
import { errorDetailOf, errorText, isOpError, OpError } from "../../shared/errors.js";
import type { HostProbeAnswer } from "../../shared/types/host-answer.js";
import type { HostId } from "../../shared/types/ids.js";
import type { HostRecord } from "../db/index.js";
import type { ApiProbeResult, FailureDetector } from "../detect/index.js";
import type { PlanView } from "../plan/index.js";

/**
 * Asks a silent `host` on its API port which replicas it runs. If `via` is given, that host relays the call. The
 * promise must settle within ASK_MS + RELAY_MS, and must also settle when `signal` aborts.
 */
export type SilentHostProbeFunction = (
  host: HostRecord,
  via: HostRecord | undefined,
  signal: AbortSignal,
) => Promise<HostProbeAnswer>;

export interface SilentHostProberOptions {
  readonly env: Pick<Env, "now" | "timers" | "logger">;
  readonly detector: Pick<FailureDetector, "expectApiProbes" | "onApiProbe">;
  readonly ask: SilentHostProbeFunction;
  /** Called when a host begins or ceases to answer. */
  readonly onChange: () => void;
}

const RELAYS_MAX = 3;
const OPEN_MAX = 32;
/**
 * An admin request waits this long for fresh answers. If there are too many silent hosts to probe in that time, the
 * request uses their earlier answers.
 */
const ADMIN_WAIT_MS = ASK_MS + RELAY_MS + 1_000;

interface Question {
  readonly host: HostRecord;
  readonly view: PlanView;
  readonly ended: PromiseWithResolvers<void>;
}

/**
 * Probes the hosts that have stopped reporting over NATS: it calls their API port, and asks which replicas they run.
 * The failure detector gets the answers.
 */
export class SilentHostProber {
  readonly #options: SilentHostProberOptions;
  /** Probes that are queued because too many are in flight. The first entry is sent next. */
  #waiting = new Map<HostId, Question>();
  readonly #open = new Map<HostId, Question & { readonly abort: AbortController }>();
  readonly #last = new Map<HostId, { readonly atMs: number; readonly hasAnswered: boolean }>();
  #rounds = 0;
  #isClosed = false;

  constructor(options: SilentHostProberOptions) {
    this.#options = options;
    options.detector.expectApiProbes();
  }

  /**
   * Probes the silent hosts that are due for a probe. A host on which no shard has a member is probed only if the host
   * is Down and `removeDownAfter` is set. The leading master must call this in each cycle.
   */
  poll(view: PlanView | undefined): void {
    if (view === undefined) return;
    const { reportIntervalMs, suspectMs } = view.config.timing;
    const nowMs = this.#options.env.now();
    for (const { hostId, state, fresh, ageMs } of view.detector.hosts.values()) {
      if (fresh) this.#last.delete(hostId);
      // A master that has just begun to listen has no fresh reports yet. Give the host one report interval to send its
      // regular report before probing it.
      if (fresh || ageMs <= reportIntervalMs) continue;
      // If no shard has a member on the host, an answer matters only because it prevents the host's automatic removal.
      if (!view.db.placedCounts.get(hostId) && !(state === "Down" && view.config.removeDownMs > 0)) continue;
      const last = this.#last.get(hostId);
      if (last === undefined || nowMs - last.atMs >= (last.hasAnswered ? reportIntervalMs : suspectMs)) {
        this.#enqueue(view, hostId);
      }
    }
    this.#advance();
  }

  /** Probes these hosts before all others. Resolves when the detector has the results. */
  async askNow(view: PlanView, hostIds: Iterable<HostId>): Promise<void> {
    const others = this.#waiting;
    const questions = [...new Set(hostIds)].flatMap((hostId) => this.#enqueue(view, hostId) ?? []);
    if (questions.length === 0) return;
    const first = questions.filter(({ host }) => others.has(host.hostId));
    this.#waiting = new Map([...first.map((question) => [question.host.hostId, question] as const), ...others]);
    this.#advance();
    await waitAtMost(this.#options.env.timers, ADMIN_WAIT_MS, Promise.all(questions.map(({ ended }) => ended.promise)));
  }

  close(): void {
    this.#isClosed = true;
    for (const { ended } of this.#waiting.values()) ended.resolve();
    this.#waiting.clear();
    for (const { abort } of this.#open.values()) abort.abort();
  }

  #enqueue(view: PlanView, hostId: HostId): Question | undefined {
    const host = view.db.hosts.get(hostId);
    const known = this.#open.get(hostId) ?? this.#waiting.get(hostId);
    if (known !== undefined || host === undefined || this.#isClosed) return known;
    const question = { host, view, ended: Promise.withResolvers<void>() };
    this.#waiting.set(hostId, question);
    return question;
  }

  #advance(): void {
    for (const [hostId, question] of this.#waiting) {
      if (this.#open.size >= OPEN_MAX) return;
      const abort = new AbortController();
      this.#waiting.delete(hostId);
      this.#open.set(hostId, { ...question, abort });
      void this.#ask(question, abort.signal).then((apiProbe) => {
        // Cancels the direct or relayed calls that have not answered yet.
        abort.abort();
        this.#open.delete(hostId);
        if (!this.#isClosed) this.#note(hostId, apiProbe);
        question.ended.resolve();
        this.#advance();
      });
    }
  }

  /** Probes a host directly and through other hosts, and resolves to the first answer. Never rejects. */
  async #ask({ host, view }: Question, signal: AbortSignal): Promise<ApiProbeResult> {
    const through = async (via: HostRecord | undefined): Promise<ApiProbeResult> => {
      const { hostId, deploymentId, dataSetId, replicas } = await this.#options.ask(host, via, signal);
      if (hostId !== host.hostId || deploymentId !== view.db.deploymentId) {
        throw new OpError("DL_ERR_UNREACHABLE", `another host has its address ${host.apiAddress}`);
      }
      return { kind: "answered", dataSetId, replicas: new Map(replicas.map((replica) => [replica.shardId, replica])) };
    };
    this.#rounds += 1;
    try {
      return await Promise.any([undefined, ...relaysFor(view, host, this.#rounds)].map(through));
    } catch (error) {
      const direct: unknown = error instanceof AggregateError ? error.errors[0] : error;
      return { kind: "unanswered", why: (isOpError(direct) && errorDetailOf(direct)) || errorText(direct) };
    }
  }

  #note(hostId: HostId, apiProbe: ApiProbeResult): void {
    const { env, detector, onChange } = this.#options;
    const hasAnswered = apiProbe.kind === "answered";
    const before = this.#last.get(hostId)?.hasAnswered;
    if (!detector.onApiProbe(hostId, apiProbe)) return;
    this.#last.set(hostId, { atMs: env.now(), hasAnswered });
    if (hasAnswered === before) return;
    if (hasAnswered)
      env.logger.warn(
        { hostId },
        "a host answers on its API port, but its reports are missing; if this lasts, check NATS",
      );
    onChange();
  }
}

/**
 * Chooses the hosts that relay a probe. If possible, the relays are on different machines, and not on the machine of
 * `target`. Among such hosts, the ones that are known to run come first. `round` varies the choice among equally
 * suitable hosts.
 */
function relaysFor({ db, detector }: PlanView, target: HostRecord, round: number): HostRecord[] {
  const machineOf = ({ labels, hostId }: HostRecord): string => labels["machine"] ?? hostId;
  const runs = ({ hostId }: HostRecord): boolean => {
    const host = detector.hosts.get(hostId);
    return host?.fresh === true || host?.apiProbe?.kind === "answered";
  };
  const all = [...db.hosts.values()].filter((host) => host.hostId !== target.hostId && !host.removed);
  const from = round % Math.max(1, all.length);
  const turned = [...all.slice(from), ...all.slice(0, from)];
  const ranked = [...turned.filter(runs), ...turned.filter((host) => !runs(host))];
  const machines = new Set([machineOf(target)]);
  const apart = ranked.filter((host) => !machines.has(machineOf(host)) && machines.add(machineOf(host)));
  return [...new Set([...apart.slice(0, RELAYS_MAX), ...ranked.slice(0, RELAYS_MAX)])].slice(0, RELAYS_MAX);
}

/** Returns a `SilentHostProbeFunction` that probes over gRPC. The certificates are read at the first probe. */
export function createApiHostProbe(options: ClientAccess): SilentHostProbeFunction {
  let access: Access | undefined;
  return async ({ hostId, apiAddress }, via, signal) => {
    access ??= new Access(options);
    const question = via === undefined ? { apiAddress } : { apiAddress: via.apiAddress, about: hostId };
    return await fetchHostIdentity(access, { ...question, signal });
  };
}
