/**
 * Schedules turns, the engine's batched passes over its replicas (turn.ts). A turn includes the replicas that have new
 * input, have an expired deadline, or were woken because another host may have failed. Without any such replica, a
 * turn runs only to flush heartbeats or to evaluate liveness messages from other hosts.
 */
import type { Env } from "../../shared/env/env.js";
import type { TimeMs } from "../../shared/types/ids.js";
import { HeartbeatFastPath } from "./heartbeat-fast-path.js";
import type { QuiescenceHostWatch } from "./quiesce/host-watch.js";
import { DeadlineWheel } from "./replica/deadline-wheel.js";
import type { Replica } from "./replica/replica.js";
import type { StallDetector } from "./stall-detector.js";
import { type EngineTurnContext, runEngineTurn } from "./turn.js";
import { TurnPacer } from "./turn-pacer.js";

/** The dependencies of an `EngineTurnLoop`. */
export interface EngineTurnLoopDeps {
  readonly env: Env;
  readonly tickMs: number;
  readonly context: EngineTurnContext;
  readonly hosts: QuiescenceHostWatch;
  readonly stall: StallDetector;
}

/** Collects the replicas that have something to do, and runs them together in the engine's next turn (turn.ts). */
export class EngineTurnLoop {
  readonly beats: HeartbeatFastPath;
  readonly #deps: EngineTurnLoopDeps;
  /**
   * A timer wheel that holds the replicas by their next deadline. Each replica is put back into the wheel after it has
   * been processed.
   */
  readonly #deadlines: DeadlineWheel<Replica>;
  readonly #counts = { ticks: 0, turns: 0, steps: 0 };
  readonly #pace: TurnPacer;
  #ready: Replica[] = [];
  #stopped = false;
  /** True if a stall of this process has ended since the last tick (stall-detector.ts). */
  #stalled = false;

  constructor(deps: EngineTurnLoopDeps) {
    this.#deps = deps;
    this.#deadlines = new DeadlineWheel(deps.tickMs, deps.env.now());
    const { hosts, stall } = deps;
    const writing = (): boolean => deps.context.wal.writing;
    this.#pace = new TurnPacer({ timers: deps.env.timers, writing, turn: () => this.#run() });
    const settled = (replica: Replica): void => {
      this.#settle(replica);
      this.#pace.want();
    };
    this.beats = new HeartbeatFastPath({ hosts, stall, ready: (replica) => this.add(replica), settled });
  }

  /**
   * `ticks` and `turns` count the ticks and the turns. `steps` counts each replica once for every turn that includes
   * it.
   */
  get counts(): { readonly ticks: number; readonly turns: number; readonly steps: number } {
    return { ...this.#counts };
  }

  /** Schedules the replica for the engine's next turn, its batched pass over replicas (engine/turn.ts). */
  add(replica: Replica): void {
    if (replica.scheduled || this.#stopped) return;
    replica.scheduled = true;
    this.#ready.push(replica);
    this.#pace.want();
  }

  /**
   * Schedules a turn if `QuiescenceHostWatch` has messages from other hosts to evaluate, or quiesced (idle) replicas to
   * wake.
   */
  hostsChanged(): void {
    if (this.#deps.hosts.pending && !this.#stopped) this.#pace.want();
  }

  stop(): void {
    this.#stopped = true;
    this.#pace.stop();
  }

  /** Called when an append has finished. */
  appended(): void {
    this.#pace.appended();
  }

  /** The host's tick: handles every replica whose deadline has expired. */
  tick(nowMs: TimeMs): void {
    const { hosts, stall, context } = this.#deps;
    this.#counts.ticks += 1;
    const stalled = stall.note(nowMs, "tick") || this.#stalled;
    this.#stalled = false;
    this.#pace.tick(stalled);
    for (const replica of this.#deadlines.take(nowMs)) {
      replica.tick(nowMs);
      if (!replica.scheduled) this.#deadlines.arm(replica);
    }
    if (hosts.tick(nowMs, stalled)) context.transport.flush();
    this.hostsChanged();
  }

  /**
   * Updates the replica's deadline and its state in `QuiescenceHostWatch`. Must be called after every activity of the
   * replica, whether it was caused by input or by a deadline.
   */
  #settle(replica: Replica): void {
    this.#deps.hosts.track(replica);
    this.#deadlines.arm(replica);
  }

  #run(): number {
    const { hosts, stall, context } = this.#deps;
    const nowMs = context.now();
    if (stall.note(nowMs, "turn")) this.#stalled = true;
    hosts.wakeSome(nowMs);
    const ready = this.#ready;
    this.#ready = [];
    this.#counts.turns += 1;
    this.#counts.steps += ready.length;
    const unfinished = runEngineTurn(ready, context, (replica) => this.#settle(replica));
    if (unfinished.length > 0) {
      this.#pace.begin();
      for (const replica of unfinished) this.add(replica);
      this.#ready = [...new Set([...unfinished, ...this.#ready])];
    }
    if (hosts.settlePulses(nowMs)) context.transport.flush();
    this.hostsChanged();
    return ready.length;
  }
}
