/**
 * Calls an app's `whileLeader` while its replica leads. One call is a "run". The replica reports its leadership
 * changes, so a run needs no polling, and does not keep its shard from quiescing.
 *
 * Invariants:
 * - A run begins only when the replica leads and has applied an entry of its own term, and thus all earlier entries.
 * - A shard that is sealed or on standby (rsm/seal.ts) has no run.
 * - Among the runs of a replica, at most one has a signal that is not aborted.
 * - A run's proposals are appended only in its term. The engine checks the term itself. The run's signal is not enough:
 *   it aborts a moment after the leadership has ended, and a proposal may be queued by then.
 * - Nothing waits for a run to end.
 */

import { defined } from "../../../shared/assert.js";
import { type Counter, type Env, type Gauge, pause, type TimerHandle } from "../../../shared/env/env.js";
import { OpError } from "../../../shared/errors.js";
import { CALL_OPTIONS } from "../../../shared/input/option-table.js";
import { backoffMs } from "../../../shared/retries/backoff.js";
import { errorLogFields } from "../../../shared/text/thrown.js";
import type { Term } from "../../../shared/types/ids.js";
import type { WatchedValue } from "../../../shared/types/watched-value.js";
import type { Replica } from "../../engine/index.js";
import { copyIfBytes, type LeaderCallOptions, type LeaderContext, type WhileLeader } from "../../rsm/index.js";
import type { ProposalOptions } from "../options/call-options.js";
import { NodeUser } from "../requests/node-user.js";
import type { ShardCalls } from "../requests/shard-calls.js";
import type { StateWatches } from "../requests/state-watches.js";

/** Delay before `whileLeader` is called again after it has thrown. The delay doubles with each failure. */
const RETRY_MS = 500;
const RETRY_MS_MAX = 30_000;
/** Once a call of `whileLeader` has lasted this long, earlier failures no longer count. */
const HEALTHY_RUN_MS = 60_000;

/** Manages the `whileLeader` calls of all replicas of a host. */
export class WhileLeaderRunners {
  readonly #env: Env;
  /** Created with the first replica that has a `whileLeader`. */
  #meter: RunMeter | undefined;
  /** Set by the host before it starts a replica. A replica reports its changes to only one `StateWatches`. */
  watches: StateWatches | undefined;

  constructor(env: Env) {
    this.#env = env;
  }

  /** Runs `whileLeader` in each of the replica's leaderships, until the replica stops. */
  attach(replica: Replica, whileLeader: WhileLeader, calls: ShardCalls): void {
    this.#meter ??= new RunMeter(this.#env);
    const watches = defined(this.watches, "the watches of the host");
    const runner = new Runner(replica, whileLeader, { calls, watches, env: this.#env, meter: this.#meter });
    replica.onLeadershipChange = () => runner.update();
    runner.update();
  }
}

class RunMeter {
  readonly errors: Counter;
  readonly #gauge: Gauge;
  #running = 0;

  constructor({ metrics }: Env) {
    this.errors = metrics.counter("drumline_leader_run_errors_total", "Runs of whileLeader that threw an error");
    this.errors.add(0);
    this.#gauge = metrics.gauge("drumline_leader_runs", "Calls of whileLeader that have not ended");
    this.#gauge.set(0);
  }

  addRunning(change: 1 | -1): void {
    this.#running += change;
    this.#gauge.set(this.#running);
  }
}

interface RunnerParts {
  readonly calls: ShardCalls;
  readonly watches: StateWatches;
  readonly env: Env;
  readonly meter: RunMeter;
}

/** Starts, aborts and retries the `whileLeader` calls ("runs") of one replica. */
class Runner {
  readonly #replica: Replica;
  readonly #whileLeader: WhileLeader;
  readonly #parts: RunnerParts;
  /** The term in which the replica is currently leader and may run `whileLeader`; 0 if it may not. */
  #term: Term = 0;
  /** Aborts the signal of the latest `whileLeader` call. */
  #controller: AbortController | undefined;
  /** Starts the next `whileLeader` call. During a call, it forgets earlier failures after `HEALTHY_RUN_MS`. */
  #timer: TimerHandle | undefined;

  constructor(replica: Replica, whileLeader: WhileLeader, parts: RunnerParts) {
    this.#replica = replica;
    this.#whileLeader = whileLeader;
    this.#parts = parts;
  }

  /**
   * Starts or aborts `whileLeader` to match the replica's Raft state. The engine calls this method from its processing
   * loop, so `whileLeader` itself is started later, from a timer.
   */
  update(): void {
    const { raft, rsm, working, isClosed } = this.#replica;
    const mayRun = working && !isClosed && !rsm.seal.isStandby;
    const term = mayRun && raft.role === "leader" && rsm.appliedTerm === raft.term ? raft.term : 0;
    if (term === this.#term) return;
    this.#term = term;
    this.#replica.leaderRunFailures = 0;
    this.#timer?.cancel();
    this.#timer = term === 0 ? undefined : this.#parts.env.timers.after(0, () => void this.#run(term));
    this.#abort();
  }

  #abort(): void {
    const controller = this.#controller;
    this.#controller = undefined;
    controller?.abort();
  }

  async #run(term: Term): Promise<void> {
    const { env, meter } = this.#parts;
    // Raft may have stepped down since the engine last called `update`.
    this.update();
    if (this.#term !== term) return;
    this.#controller = new AbortController();
    const context = this.#contextOf(term, this.#controller.signal);
    const forgetFailures = (): void => {
      if (!context.signal.aborted) this.#replica.leaderRunFailures = 0;
    };
    if (this.#replica.leaderRunFailures > 0) this.#timer = env.timers.after(HEALTHY_RUN_MS, forgetFailures);
    meter.addRunning(1);
    try {
      await this.#whileLeader(context);
      forgetFailures();
    } catch (error) {
      this.update();
      // Libraries report an abort with many different errors. So once the signal has aborted, no error counts as a
      // failure.
      if (context.signal.aborted) context.logger.debug(errorLogFields(error), "whileLeader ended with its leadership");
      else this.#retry(context, error);
    } finally {
      meter.addRunning(-1);
    }
  }

  #retry({ term, logger }: LeaderContext, error: unknown): void {
    const { env, meter } = this.#parts;
    const retryInMs = backoffMs(RETRY_MS, RETRY_MS_MAX, this.#replica.leaderRunFailures);
    this.#replica.leaderRunFailures += 1;
    this.#timer?.cancel();
    meter.errors.add(1);
    logger.error({ ...errorLogFields(error), retryInMs }, "whileLeader threw an error, and will be called again");
    this.#timer = env.timers.after(retryInMs, () => void this.#run(term));
    // Abort the signal, because the failed call may have left timers or other background work running.
    this.#abort();
  }

  #contextOf(term: Term, signal: AbortSignal): LeaderContext {
    const { shardId, replicaId, app } = this.#replica;
    // `whileLeader` is the shard's own work, like the timers of objects. It may be what deletes data at `maxBytes`.
    const user = new NodeUser(this.#parts.calls.exempt(), shardId);
    const checkRunning = (): void => {
      if (!signal.aborted) return;
      throw new OpError("DL_ERR_NOT_LEADER", `this run of whileLeader, in term ${term} of shard ${shardId}, has ended`);
    };
    // Rejects a call after the run has ended, but yields to the event loop first. Otherwise a run
    // that retries the call without a pause would block its host.
    const rejectEnded = async (): Promise<void> => {
      await pause(this.#parts.env.timers, 1);
      checkRunning();
    };
    const { watches } = this.#parts;
    async function* watch(query: unknown, options?: LeaderCallOptions): AsyncGenerator<WatchedValue<unknown>> {
      CALL_OPTIONS.check("watch", options);
      const either = options?.signal === undefined ? signal : AbortSignal.any([signal, options.signal]);
      yield* watches.open(shardId, query, { ...options, signal: either, isExempt: true });
      if (signal.aborted) await rejectEnded();
    }
    return {
      shardId,
      term,
      signal,
      logger: this.#parts.env.logger.child({ app, shardId, replicaId, term }),
      propose: async (command, options) => {
        CALL_OPTIONS.check("propose", options);
        if (signal.aborted) await rejectEnded();
        const bound: ProposalOptions = { ...options, leaderTerm: term };
        return await user.syncPropose(undefined, command, bound);
      },
      read: async (query, options) => {
        if (signal.aborted) await rejectEnded();
        const answer = await user.syncRead(query, options);
        checkRunning();
        return answer;
      },
      watch: (query, options) => watch(copyIfBytes(query), options),
    };
  }
}
