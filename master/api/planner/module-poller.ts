/**
 * A planner module is the operator's own code that chooses the hosts for shards. The leading master asks the module
 * once per host report interval, and passes the answer to the leader loop, which plans and starts the moves.
 *
 * Invariants:
 * - The loop never waits for the module.
 * - An answer is valid only in the Raft term of shard 0 in which it was requested. It is also discarded as soon as a
 *   later call of the module fails.
 * - Consecutive failures are recorded as a single event.
 */

import {
  hostFromWire,
  type ManagedShard,
  type PlannerInput,
  shardFromWire,
} from "../../../shared/client/masters/index.js";
import type { TimerHandle } from "../../../shared/env/env.js";
import { errorText } from "../../../shared/errors.js";
import type { SteppedComputation } from "../../../shared/scheduling/sliced.js";
import { exactDurationText } from "../../../shared/text/duration.js";
import { messages } from "../../../shared/wire/index.js";
import type { ShardRecord } from "../../db/index.js";
import type { Master } from "../../loop/index.js";
import { type PlannerModuleResult, type PlanView, usesPlannerModule } from "../../plan/index.js";
import type { LeadingMasterState } from "../../views/leader-state.js";
import { keyspaceShardStateWithReason, toShardMessage } from "../../views/shard-views.js";
import { buildHostListReply } from "../../views/views.js";
import { checkPlannerAnswer } from "./check-answer.js";

/** Runs the planner module, the operator's own code that chooses the hosts for shards. */
export interface PlannerModuleRunner {
  /**
   * Calls the planner module. Only one call may be in flight. The result is not validated, and the promise may never
   * settle.
   */
  ask(input: PlannerInput): Promise<unknown>;
  /** Stops the planner module, whatever it is doing. The next call of `ask` loads the module again. */
  stop(): void;
}

const ANSWER_MS = 10_000;
const INTERVALS_AFTER_FAILURE = 10;
const NOTHING: PlannerModuleResult = { placements: [], problem: "" };

/** On the leading master, regularly asks the operator's planner module where shards should be placed. */
export class PlannerModulePoller {
  readonly #master: Master;
  readonly #runner: PlannerModuleRunner | undefined;
  /** Timer for the next call of the planner module, or for the deadline of the current call. */
  #timer: TimerHandle | undefined;
  #closed = false;
  /**
   * Caches the shards that are placed by the planner module. The cache is valid as long as the state of shard 0 has
   * this `revision`.
   */
  #chosen: { readonly revision: number; readonly shards: readonly ShardRecord[] } = { revision: -1, shards: [] };

  /**
   * If `runner` is undefined, no planner module is configured. All that this class then does is to report a problem if
   * some shards need the module.
   */
  constructor(master: Master, runner: PlannerModuleRunner | undefined) {
    this.#master = master;
    this.#runner = runner;
    this.#schedule(1);
  }

  close(): void {
    this.#closed = true;
    this.#timer?.cancel();
    this.#runner?.stop();
  }

  #schedule(intervals: number): void {
    if (this.#closed) return;
    const { env, timing } = this.#master.options;
    this.#timer = env.timers.after(intervals * timing.reportIntervalMs, () => {
      this.#round().then(
        ({ problem }) => this.#schedule(problem === "" ? 1 : INTERVALS_AFTER_FAILURE),
        (error: unknown) => {
          env.logger.warn({ error: errorText(error) }, "a round of the planner module ended early; retrying");
          this.#schedule(1);
        },
      );
    });
  }

  async #round(): Promise<PlannerModuleResult> {
    const { loop, slicer } = this.#master;
    const view = loop.view();
    const plan = loop.lastPlan;
    // Do not ask the planner module while too many host reports are missing, as during the warm-up or a large outage.
    // The module would base its answer on wrong facts.
    if (view === undefined || plan === undefined || !view.detector.mayPlan) {
      loop.setPlannerAnswer(NOTHING);
      this.#runner?.stop();
      return NOTHING;
    }
    const shards = await slicer.run(this.#shardsOf({ view, plan }), "background");
    const answer = shards.length === 0 || this.#closed ? NOTHING : await this.#ask(view, shards);
    if (shards.length === 0 || answer.problem !== "") this.#runner?.stop();
    if (this.#closed || loop.fence?.term !== view.masterTerm) return NOTHING;
    loop.setPlannerAnswer(answer);
    if (shards.length > 0) await this.#record(answer);
    return answer;
  }

  *#shardsOf(leading: LeadingMasterState): SteppedComputation<ManagedShard[]> {
    const { db } = leading.view;
    if (db.revision !== this.#chosen.revision) {
      const found: ShardRecord[] = [];
      for (const shard of db.shards.values()) {
        if (!shard.tombstone && usesPlannerModule(shard.spec)) found.push(shard);
        yield;
      }
      this.#chosen = { revision: db.revision, shards: found.sort((a, b) => a.shardId - b.shardId) };
    }
    const shards: ManagedShard[] = [];
    for (const shard of this.#chosen.shards) {
      const message = toShardMessage(leading.view, shard, keyspaceShardStateWithReason(leading, shard.shardId));
      shards.push(shardFromWire(messages.Shard.fromObject(message)));
      yield;
    }
    return shards;
  }

  async #ask(view: PlanView, shards: readonly ManagedShard[]): Promise<PlannerModuleResult> {
    const { timers } = this.#master.options.env;
    if (this.#runner === undefined) return this.#failed("is missing: start every master with --planner");
    const { hosts } = messages.ListHostsReply.fromObject(buildHostListReply(view));
    const input = { hosts: hosts.map(hostFromWire), shards };
    const late = new Promise<never>((_, reject) => {
      this.#timer = timers.after(ANSWER_MS, () =>
        reject(new Error(`no answer within ${exactDurationText(ANSWER_MS)}`)),
      );
    });
    try {
      const answer = await Promise.race([this.#runner.ask(input), late]);
      return {
        placements: await this.#master.slicer.run(checkPlannerAnswer(answer, input), "background"),
        problem: "",
      };
    } catch (error) {
      const line = errorText(error)
        .slice(0, 300)
        .replace(/[\p{Cc}\p{Cf}\p{Cs}]+/gu, " ");
      return this.#failed(`failed: ${line}`);
    } finally {
      this.#timer?.cancel();
    }
  }

  #failed(how: string): PlannerModuleResult {
    return { placements: [], problem: `${this.#name} ${how}; shards with balance=planner are only repaired` };
  }

  get #name(): string {
    return `the planner of master ${this.#master.replicaId}`;
  }

  /**
   * Records a failure or a recovery of the planner module as an event. To learn whether the module had failed before,
   * this method reads the last such event in shard 0, and not this master's memory. So a new leader records the
   * recovery even if the previous leader saw the failure.
   */
  async #record({ problem }: PlannerModuleResult): Promise<void> {
    const { store, options } = this.#master;
    const last = store.view().events.findLast(({ kind }) => kind.startsWith("planner."));
    const hadFailed = last?.kind === "planner.failed";
    const base = { kind: "appendEvent", subject: "", atMs: options.env.wallClockMs() } as const;
    if (problem !== "" && !hadFailed) {
      await store.commit({ ...base, severity: "warning", event: "planner.failed", text: problem });
    } else if (problem === "" && hadFailed) {
      await store.commit({ ...base, severity: "info", event: "planner.recovered", text: `${this.#name} answers` });
    }
  }
}
