/**
 * Injects faults: crashes and restarts, partitions of several shapes, frozen nodes, removed replicas that return. Some
 * crashes are triggered by what a node is doing (granting a vote, an append not yet written, …), because random times
 * rarely hit these moments.
 */
import type { RaftOutput } from "../../../nodehost/raft/types.js";
import { MessageType } from "../../../shared/raft/message.js";
import type { Fault } from "./fault-counts.js";
import type { CrashPoint, NemesisPort, SimNode, World } from "./model.js";
import type { Prng } from "./prng.js";
import { EventKind } from "./queue.js";

/** Shape of a partition → the counter of its fault. */
const SHAPES = {
  isolate: "partitionIsolate",
  halves: "partitionHalves",
  oneWayIn: "partitionOneWayIn",
  oneWayOut: "partitionOneWayOut",
  ring: "partitionRing",
  bridge: "partitionBridge",
  random: "partitionRandom",
} as const satisfies Record<string, Fault>;
type Shape = keyof typeof SHAPES;
const CRASH_POINTS: readonly CrashPoint[] = ["beforeWrite", "beforeSend", "afterSend"];

export class Nemesis implements NemesisPort {
  readonly #world: World;
  readonly #random: Prng;

  constructor(world: World, random: Prng) {
    this.#world = world;
    this.#random = random;
  }

  begin(): void {
    const { crashEveryMs, partitionEveryMs, freezeEveryMs } = this.#world.options;
    this.#every(crashEveryMs, () => this.#crashSome());
    this.#every(partitionEveryMs, () => this.#partition());
    this.#every(freezeEveryMs, () => this.#freeze());
  }

  // Attacks triggered by what a node is doing.

  crashPoint(node: SimNode, out: RaftOutput): CrashPoint {
    const { options, faults, ambush } = this.#world;
    if (!faults) return "none";
    const writes = out.update !== undefined || out.messages[0]?.type === MessageType.ReplicateResp;
    const votes = (options.crashOnVote > 0 || options.siegeOnVote > 0) && aboutVotes(node, out);
    const hands =
      (options.crashOnTransfer > 0 || options.siegeOnTransfer > 0) &&
      out.messages.some((m) => m.type === MessageType.TimeoutNow);
    if (writes) ambush.siege(node, "siegeOnAppend");
    if (votes) ambush.siege(node, "siegeOnVote");
    if (hands) ambush.siege(node, "siegeOnTransfer");
    let chance = writes ? options.crashOnAppend : 0;
    if (votes) chance = Math.max(chance, options.crashOnVote);
    if (hands) chance = Math.max(chance, options.crashOnTransfer);
    if (options.crashOnSnapshot > 0 && out.update?.snapshot !== undefined) chance = options.crashOnSnapshot;
    if (this.#random.chance(chance)) return this.#random.pick(CRASH_POINTS);
    return out.update === undefined && out.messages.length === 0 ? "none" : this.#namedPoint();
  }

  #namedPoint(): CrashPoint {
    const { ambush } = this.#world;
    if (ambush.at(2)) return "beforeWrite";
    if (ambush.at(3)) return "beforeSend";
    return ambush.at(4) ? "afterSend" : "none";
  }

  becameLeader(node: SimNode): void {
    this.#crashSoon(node, this.#world.options.crashOnLeader);
    this.#world.ambush.siege(node, "siegeOnLead");
  }

  committed(node: SimNode): void {
    this.#crashSoon(node, this.#world.options.crashOnCommit);
    this.#world.ambush.siege(node, "siegeOnCommit");
    const commit = node.core?.commit ?? 0;
    if (node.view.blockAt(commit)?.hasConfigChange === true) this.#world.ambush.occasion(node, "atChangeCommitted");
  }

  changeApplied(node: SimNode): void {
    this.#crashSoon(node, this.#world.options.crashOnConfig);
    this.#world.ambush.occasion(node, "atChangeApplied");
  }

  #crashSoon(node: SimNode, chance: number): void {
    if (this.#world.faults && this.#random.chance(chance)) node.crashSoon = true;
  }

  /** Crashes a node and schedules its restart. */
  crash(node: SimNode, why: string): void {
    const r = this.#random;
    const { options } = this.#world;
    node.crash(why);
    const down = r.chance(0.3) ? r.int(3) : 1 + r.int(options.downMs);
    this.#world.after(down, EventKind.Restart, undefined, () => this.#restart(node));
  }

  #restart(node: SimNode): void {
    if (node.retired || node.refused !== undefined) return;
    this.#world.trace.note(this.#world.now, node.id, EventKind.Restart, "start");
    node.start();
  }

  // Calls `call` at random intervals with this mean.

  #every(meanMs: number, call: () => void): void {
    if (meanMs === 0) return;
    this.#world.after(1 + this.#random.exponential(meanMs), EventKind.Nemesis, undefined, () => {
      if (!this.#world.faults) return;
      call();
      this.#every(meanMs, call);
    });
  }

  /** The leader half of the time, otherwise any running node. */
  #victim(): SimNode | undefined {
    const running = this.#world.running();
    const leader = this.#world.leader();
    if (leader !== undefined && this.#random.chance(0.5)) return leader;
    return running.length === 0 ? undefined : this.#random.pick(running);
  }

  #crashSome(): void {
    const { options, nodes, ledger } = this.#world;
    const r = this.#random;
    if (options.crashAll && r.chance(0.2)) {
      ledger.faults.add("crashesOfAll");
      for (const node of this.#world.running()) this.crash(node, "all");
      return;
    }
    if (r.chance(0.1)) {
      const retired = [...nodes.values()].filter((node) => node.retired && !node.alive && node.refused === undefined);
      if (retired.length > 0) {
        const zombie = r.pick(retired);
        zombie.retired = false;
        ledger.faults.add("removedReturn");
        this.#restart(zombie);
        return;
      }
    }
    const victim = this.#victim();
    if (victim !== undefined) this.crash(victim, "random");
  }

  #freeze(): void {
    const victim = this.#victim();
    if (victim === undefined) return;
    const T = this.#world.options.electionTimeoutMs;
    const r = this.#random;
    // Events that fall due during a freeze all run at its end.
    const long = r.chance(0.08);
    const forMs = r.int(long ? 75 * T : r.chance(0.5) ? T : 8 * T);
    this.#world.ledger.faults.add(long ? "longFreezes" : "freezes");
    victim.frozenUntil = Math.max(victim.frozenUntil, this.#world.now + forMs);
    this.#world.trace.note(this.#world.now, victim.id, EventKind.Nemesis, `frozen until ${victim.frozenUntil}`);
  }

  #partition(): void {
    const { network, now, trace, nodes, ledger } = this.#world;
    const r = this.#random;
    network.heal();
    if (r.chance(0.35)) {
      trace.note(now, 0, EventKind.Nemesis, "heal");
      return;
    }
    const ids = [...nodes.keys()];
    const shape = r.pick<Shape>(["isolate", "isolate", "halves", "oneWayIn", "oneWayOut", "ring", "bridge", "random"]);
    ledger.faults.add(SHAPES[shape]);
    const centre = this.#victim()?.id ?? r.pick(ids);
    trace.note(now, 0, EventKind.Nemesis, `partition ${shape} around ${centre}`);
    const half = new Set(ids.filter(() => r.chance(0.5)));
    for (const a of ids) {
      for (const b of ids) {
        if (a !== b && this.#isCut(shape, { a, b, centre, half, ids })) network.cut(a, b);
      }
    }
  }

  #isCut(shape: Shape, at: { a: number; b: number; centre: number; half: Set<number>; ids: number[] }): boolean {
    const { a, b, centre, half, ids } = at;
    switch (shape) {
      case "isolate":
        return a === centre || b === centre;
      case "halves":
        return half.has(a) !== half.has(b);
      case "oneWayIn":
        return b === centre;
      case "oneWayOut":
        return a === centre;
      case "ring": {
        const apart = Math.abs(ids.indexOf(a) - ids.indexOf(b));
        return apart !== 1 && apart !== ids.length - 1;
      }
      case "bridge":
        return a !== centre && b !== centre && half.has(a) !== half.has(b);
      default:
        return this.#random.chance(0.3);
    }
  }
}

function aboutVotes(node: SimNode, out: RaftOutput): boolean {
  if (
    out.update !== undefined &&
    out.update.hardState.vote !== 0 &&
    out.update.hardState.term > node.disk.hardState.term
  ) {
    return true;
  }
  return out.messages.some((m) => m.type === MessageType.VoteResp && m.granted);
}
