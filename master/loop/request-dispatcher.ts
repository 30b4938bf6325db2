/**
 * Sends requests to hosts. A request is sent once when it first appears in a plan. It is sent again in the reply to
 * each report of its host, until the planner drops the request. Delivery is at least once; requests are idempotent and
 * carry the leader's fencing token (lineage and term), so lost or repeated requests do no harm.
 */
import type { Bus } from "../../shared/bus/port.js";
import { hostRequestSubject } from "../../shared/bus/subjects.js";
import type { Env } from "../../shared/env/env.js";
import { errorText } from "../../shared/errors.js";
import type { HostRequest, HostResult } from "../../shared/types/host-request.js";
import type { HostId } from "../../shared/types/ids.js";
import { encodeHostRequest } from "../../shared/wire/index.js";
import type { PlannedAction } from "../plan/index.js";

const REFUSALS_MAX = 10_000;

/** Holds the requests to hosts that the latest plan contains, and publishes each new request on the bus. */
export class RequestDispatcher {
  readonly #bus: Bus;
  readonly #env: Env;
  readonly #deploymentId: number;
  readonly #complete: (request: HostRequest) => HostRequest;
  #open = new Map<HostId, Map<string, HostRequest>>();
  #pushed = new Set<string>();
  readonly #refusals = new Map<string, HostResult>();

  /** `complete` adds what the planner leaves out of a request. */
  constructor(bus: Bus, env: Env, deploymentId: number, complete = (request: HostRequest): HostRequest => request) {
    this.#complete = complete;
    this.#bus = bus;
    this.#env = env;
    this.#deploymentId = deploymentId;
  }

  /**
   * The results of requests that hosts have rejected or failed to carry out, by request id. They are only used for
   * explanations.
   */
  get refusals(): ReadonlyMap<string, HostResult> {
    return this.#refusals;
  }

  /** Replaces all open requests by those of the latest plan. */
  set(actions: readonly PlannedAction[]): void {
    const open = new Map<HostId, Map<string, HostRequest>>();
    const pushed = new Set<string>();
    for (const action of actions) {
      if (action.kind !== "request") continue;
      const { hostId } = action;
      const request = this.#complete(action.request);
      const requests = open.getOrInsert(hostId, new Map());
      requests.set(request.requestId, request);
      if (this.#pushed.has(request.requestId) || this.#push(hostId, request)) pushed.add(request.requestId);
    }
    this.#open = open;
    this.#pushed = pushed;
  }

  /** Returns the host's open requests, which are sent in the reply to its report. */
  requestsFor(hostId: HostId): readonly HostRequest[] {
    return [...(this.#open.get(hostId)?.values() ?? [])];
  }

  onResult(result: HostResult): void {
    if (result.ok) {
      this.#refusals.delete(result.requestId);
      return;
    }
    this.#refusals.set(result.requestId, result);
    if (this.#refusals.size <= REFUSALS_MAX) return;
    for (const oldest of this.#refusals.keys()) {
      this.#refusals.delete(oldest);
      return;
    }
  }

  clear(): void {
    this.#open = new Map();
    this.#pushed = new Set();
  }

  #push(hostId: HostId, request: HostRequest): boolean {
    try {
      this.#bus.publish(hostRequestSubject(this.#deploymentId, hostId), encodeHostRequest(request));
      return true;
    } catch (error) {
      this.#env.logger.debug(
        { hostId, error: errorText(error) },
        "could not push a request; it is sent in reply to the next report",
      );
      return false;
    }
  }
}
