/**
 * The last phase of a run with quiescence. The shard must become quiescent when idle; after its leader dies the others
 * must elect a new one without any request; the dead node then returns and must catch up.
 */
import { EntryType } from "../../../shared/raft/block.js";
import { encodeConfigChange } from "../../../shared/raft/membership-codec.js";
import { isTextbookQuorum } from "../../kit/majority.js";
import { type SimNode, Violation, type World } from "./model.js";
import { allQuiesced } from "./pulse.js";

/** Limit for each of the three steps, in election timeouts of the slowest clock. */
const TIMEOUTS = 20;

export class QuiescencePhase {
  readonly #world: World;
  readonly #slowestMs: number;

  constructor(world: World) {
    this.#world = world;
    const { electionTimeoutMs, clockSkew } = world.options;
    this.#slowestMs = Math.ceil(electionTimeoutMs / (1 - clockSkew));
  }

  async run(): Promise<void> {
    const world = this.#world;
    const { quiesceAfterMs, electionTimeoutMs } = world.options;
    if (quiesceAfterMs === 0 || world.ledger.stranded > 0 || world.repair.hopeless) return;
    if (world.ledger.poisonedAt !== undefined) return;
    await this.#unblockPromotions();
    const idleMs = this.#slowestMs * (quiesceAfterMs / electionTimeoutMs);
    await this.#until("quiesces", idleMs, () => allQuiesced(world));
    const leader = world.leader();
    if (leader?.core === undefined || world.ledger.membership.voters.size < 3) return;
    // A pair beside a single other vote needs all three members.
    if (!isTextbookQuorum(world.ledger.membership, (id) => id !== leader.id)) return;
    // The node may find its disk damaged and refuse to run.
    if (world.repair.needed) return;
    const { term } = leader.core;
    leader.crash("at rest");
    await this.#until("elects", 0, () => (world.leader()?.core?.term ?? 0) > term);
    leader.start();
    await this.#until("takes it back", idleMs, () => this.#follows(leader));
  }

  /** A promotion waits for the end of a joint configuration, and keeps the shard awake meanwhile. */
  async #unblockPromotions(): Promise<void> {
    const { joint } = this.#world.ledger.membership;
    const leader = this.#world.leader();
    if (joint === undefined || leader?.core?.status().promotions.some(({ state }) => state !== "gaveUp") !== true)
      return;
    // The leader refuses proposals until it has noticed that its disk has room again.
    await this.#until("finds room on its disk", 0, () => !leader.disk.full);
    const replicaId = leader.id === joint.outgoing ? joint.incoming : joint.outgoing;
    const change = { kind: "remove", replicaId, target: "", expectedConfigChangeIndex: 0, bootstrap: false } as const;
    leader.desk.propose(EntryType.ConfigChange, [encodeConfigChange(change)]);
  }

  #follows(node: SimNode): boolean {
    const leader = this.#world.leader();
    if (leader?.core === undefined || node.core === undefined) return false;
    return node.core.leaderId === leader.id && node.core.commit === leader.core.commit;
  }

  async #until(what: string, extraMs: number, holds: () => boolean): Promise<void> {
    const world = this.#world;
    const endMs = world.now + extraMs + TIMEOUTS * this.#slowestMs;
    while (!holds()) {
      if (world.step() && world.now <= endMs) {
        if (world.stirred) await world.settle();
        continue;
      }
      const nodes = [...world.nodes.values()].map((node) => {
        const { core } = node;
        if (core === undefined) return `${node.id} down`;
        const note = core.quiesced ? " quiescent" : "";
        return `${node.id} ${core.role} term ${core.term} leader ${core.leaderId} ${core.commit}/${core.last}${note}`;
      });
      throw new Violation("L2", `an idle shard never ${what}: ${nodes.join("; ")}`);
    }
  }
}
