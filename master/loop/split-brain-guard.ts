/**
 * Protects a deployment against two sets of masters. While these masters must not act, the guard returns a reason,
 * which is shown to operators. That is the case in these situations:
 *
 * - The deployment is not initialised yet, and the check below has not passed.
 * - After the check has passed, but within `listenMs` of its start, a host reports that it has accepted other masters.
 *   It missed the roll call because it was reconnecting, or because its version does not support the roll call.
 * - A host has accepted a master with a higher fencing token (lineage, term): there is another set of masters, or
 *   shard 0 was restored from an older state.
 * - Shard 0 was rebuilt with a new membership (`drumline master recover`), and no operator has confirmed its state yet.
 *
 * The first leader makes the check before it commits the deployment id. It asks on the bus for other masters, and asks
 * all hosts to report (the "roll call"). If another master leads this deployment, or a host has accepted a master
 * before, this is a second bootstrap, and it is refused. The check passes when hosts have reported that they never
 * accepted a master, and ANSWER_MS has gone by without a sign of other masters. If no host reports, the leader waits
 * for `listenMs` instead.
 */
import type { Bus, BusSubscription } from "../../shared/bus/port.js";
import {
  DISCOVER_DEPLOYMENT_SUBJECT,
  discoverDeploymentReplySubject,
  rollCallSubject,
} from "../../shared/bus/subjects.js";
import type { Env } from "../../shared/env/env.js";
import { errorText } from "../../shared/errors.js";
import { type FencingToken, isNewerToken } from "../../shared/types/fencing-token.js";
import type { TimeMs } from "../../shared/types/ids.js";
import { decodeDiscoverReply, encodeDiscoverRequest } from "../../shared/wire/index.js";
import type { MasterStateView } from "../db/index.js";
import type { ReportView } from "../detect/index.js";
import type { MasterAddressMove } from "../members/index.js";

export interface SplitBrainGuardOptions {
  readonly env: Env;
  readonly bus: Bus;
  readonly reports: ReportView;
  readonly deploymentId: number;
  /** How long the first leader listens for signs of other masters. Every host reports within this time. */
  readonly listenMs: number;
  /** Set if the only master has moved to another address; see `MasterOptions.move`. */
  readonly move?: MasterAddressMove | undefined;
}

/** Masters and hosts that are connected to NATS answer within this time. */
const ANSWER_MS = 1_000;
const ROLL_CALL = new Uint8Array(0);

/**
 * Keeps these masters from acting while there are signs that the deployment has another set of masters, or while shard
 * 0 has been rebuilt (`drumline master recover`) and no operator has confirmed its state.
 */
export class SplitBrainGuard {
  readonly #options: SplitBrainGuardOptions;
  #reply: BusSubscription | undefined;
  /** The time since which this master has been listening without interruption. Undefined while it is not listening. */
  #sinceMs: TimeMs | undefined;
  /** API addresses of other leading masters of this deployment. */
  readonly #rivals = new Set<string>();
  /**
   * Set if a host reported other masters only after this master had initialised the deployment. The text is the reason
   * to stop acting, and is kept even if the leadership changes.
   */
  #lateRefusal = "";

  constructor(options: SplitBrainGuardOptions) {
    this.#options = options;
  }

  /** True for `listenMs` after this master has asked for other masters. */
  get isListening(): boolean {
    const { env, listenMs } = this.#options;
    return this.#sinceMs !== undefined && env.now() - this.#sinceMs < listenMs;
  }

  /**
   * Returns why the deployment must not be initialised (yet). Returns "" if initialisation may proceed. The first call
   * starts the search for other masters.
   */
  whyNotInitialised(): string {
    const { env, bus, reports, deploymentId } = this.#options;
    if (!bus.status().connected) {
      this.stop();
      return "not initialised: the first leader must check the bus for other masters, and is not connected to it";
    }
    this.#sinceMs ??= this.#ask();
    if (this.#rivals.size > 0) {
      const at = [...this.#rivals].join(", ");
      return `refused: deployment ${deploymentId} has masters already, at ${at}; ${JOIN}`;
    }
    const objection = this.#objection(() => true);
    if (objection !== "") return objection;
    const [obeyed] = reports.obeyedFences();
    const isAnswered = obeyed !== undefined && env.now() - this.#sinceMs >= ANSWER_MS;
    return this.isListening && !isAnswered ? "not initialised yet: checking for other masters" : "";
  }

  /** Makes all hosts report now. */
  callRoll(): void {
    const { bus, deploymentId } = this.#options;
    bus.publish(rollCallSubject(deploymentId), ROLL_CALL);
  }

  /**
   * A bootstrap is ruled out if some host has already accepted other masters. Returns an explanation in that case, and
   * "" if there is no such host. Only hosts for which `counts` returns true are considered.
   */
  #objection(counts: (hostId: string) => boolean): string {
    const heard = this.#highestObeyed(counts);
    if (heard === undefined) return "";
    const { deploymentId } = this.#options;
    const what = `host ${heard.hostId} has obeyed masters of deployment ${deploymentId} (${fenceText(heard.fence)})`;
    return `refused: ${what}, and these know nothing of it; ${RECOVER}`;
  }

  /** Returns why the masters must only observe, or "" if they may act. `own` is this leader's lineage and term. */
  whyObserveOnly(db: MasterStateView, own: FencingToken): string {
    // These masters have sent requests only to registered hosts. So if an unregistered host reports that it has obeyed
    // masters, those must have been other masters.
    if (this.isListening) this.#lateRefusal ||= this.#objection((hostId) => !db.hosts.has(hostId));
    else this.stop();
    if (this.#lateRefusal !== "") return this.#lateRefusal;
    if (own.lineage > db.confirmedLineage) {
      const { move } = this.#options;
      if (move?.lineage === own.lineage && move.lineageBefore <= db.confirmedLineage) return MOVED;
      return `shard 0 was rebuilt (lineage ${own.lineage}): review it, then run drumline master recover --confirm`;
    }
    const heard = this.#highestObeyed(() => true);
    if (heard === undefined || !isNewerToken(heard.fence, own)) return "";
    const ours = `these lead as ${fenceText(own)}`;
    return `host ${heard.hostId} has obeyed higher masters (${fenceText(heard.fence)}), ${ours}; ${RECOVER}`;
  }

  /** Must be called when the leadership or the bus connection is lost. Discards all observations. */
  stop(): void {
    this.#reply?.close();
    this.#reply = undefined;
    this.#sinceMs = undefined;
    this.#rivals.clear();
  }

  #ask(): TimeMs {
    const { env, bus, deploymentId } = this.#options;
    const replyTo = discoverDeploymentReplySubject(env.random.hex(8));
    this.#reply = bus.subscribe(replyTo, (message) => {
      try {
        const answer = decodeDiscoverReply(message.payload);
        if (answer.deploymentId === deploymentId) this.#rivals.add(answer.masters.join(" ") || "an unknown address");
      } catch (error) {
        env.logger.warn({ error: errorText(error) }, "dropped an unreadable discovery response");
      }
    });
    bus.publish(DISCOVER_DEPLOYMENT_SUBJECT, encodeDiscoverRequest("", replyTo));
    this.callRoll();
    return env.now();
  }

  #highestObeyed(
    counts: (hostId: string) => boolean,
  ): { readonly hostId: string; readonly fence: FencingToken } | undefined {
    let highest: { readonly hostId: string; readonly fence: FencingToken } | undefined;
    for (const {
      hostId,
      highestMasterLineage: lineage,
      highestMasterTerm: term,
    } of this.#options.reports.obeyedFences()) {
      const fence = { lineage, term };
      if (isNewerToken(fence, highest?.fence ?? NOBODY) && counts(hostId)) highest = { hostId, fence };
    }
    return highest;
  }
}

const NOBODY: FencingToken = { lineage: 0, term: 0 };
const MOVED = "the only master has moved to its new address, and resumes automatically in a moment";
const JOIN = "stop this one, or let them add it: drumline master add";
const RECOVER = "if those masters are lost: drumline master recover";

function fenceText({ lineage, term }: FencingToken): string {
  return `lineage ${lineage}, term ${term}`;
}
