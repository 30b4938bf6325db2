/**
 * Attacks with isolated members and leaders. A voter that was cut off is removed, keeps campaigning, and is reconnected
 * while the others cannot hear their leader: its messages must have no effect. And a leader with a lease transfers
 * leadership and receives nothing more, or is cut off permanently: nobody may be elected before its lease has expired.
 */

import { EntryType } from "../../../shared/raft/block.js";
import { encodeConfigChange } from "../../../shared/raft/membership-codec.js";
import type { SimNode, World } from "./model.js";
import { leaseOf } from "./options-protocol.js";
import type { Prng } from "./prng.js";
import { EventKind } from "./queue.js";

export class IsolatedMembers {
  readonly #world: World;
  readonly #random: Prng;

  constructor(world: World, random: Prng) {
    this.#world = world;
    this.#random = random;
  }

  begin(): void {
    const { isolateMemberEveryMs, loneLeaderEveryMs } = this.#world.options;
    this.#every(isolateMemberEveryMs, () => this.#isolateMember());
    this.#every(loneLeaderEveryMs, () => this.#leaveAlone());
  }

  #isolateMember(): void {
    const world = this.#world;
    const { ledger, options, network, repair } = world;
    const leader = world.leader();
    const others = [...ledger.membership.voters.keys()].filter((id) => id !== leader?.id);
    if (leader === undefined || others.length < 2 || repair.needed) return;
    const victim = this.#random.pick(others);
    const T = options.electionTimeoutMs;
    world.trace.note(world.now, victim, EventKind.Nemesis, "cut off, and removed");
    ledger.faults.add("isolatedMembers");
    network.isolate(victim, 4 * T);
    const change = { kind: "remove", replicaId: victim, target: "" } as const;
    const command = encodeConfigChange({ ...change, expectedConfigChangeIndex: 0, bootstrap: false });
    leader.desk.propose(EntryType.ConfigChange, [command]);
    // Reconnects the removed voter at a moment when nobody hears the leader.
    this.#later(3 * T, () => {
      const { membership } = ledger;
      const now = world.leader();
      if (now !== undefined && membership.removed.has(victim)) network.isolate(now.id, 3 * T);
    });
    for (const at of [2, 4.1, 4.3, 4.6, 5]) this.#later(at * T, () => this.#campaign(victim));
  }

  #campaign(id: number): void {
    const node = this.#world.node(id);
    if (node?.core === undefined || !this.#world.ledger.membership.removed.has(id)) return;
    node.core.campaign(node.clock());
    node.touched();
  }

  #leaveAlone(): void {
    const world = this.#world;
    const { ledger, network, options, trace, now } = world;
    const leader = world.leader();
    if (leader?.core === undefined || !leaseOf(options, leader.id)) return;
    const forMs = options.electionTimeoutMs + this.#random.int(2 * options.electionTimeoutMs);
    const target = this.#random.chance(0.5) ? caughtUp(leader) : undefined;
    trace.note(
      now,
      leader.id,
      EventKind.Nemesis,
      target === undefined ? "left alone" : `deaf, hands over to ${target}`,
    );
    ledger.faults.add(target === undefined ? "loneLeaders" : "deafLeaders");
    if (target === undefined) {
      network.isolate(leader.id, forMs);
      return;
    }
    leader.desk.transfer(target);
    network.blockIncoming(leader.id, forMs);
  }

  #every(meanMs: number, call: () => void): void {
    if (meanMs === 0) return;
    this.#later(1 + this.#random.exponential(meanMs), () => {
      call();
      this.#every(meanMs, call);
    });
  }

  #later(delayMs: number, call: () => void): void {
    this.#world.after(Math.floor(delayMs), EventKind.Nemesis, undefined, () => {
      if (this.#world.faults) call();
    });
  }
}

/** A voter that holds the leader's whole log; undefined if there is none. */
function caughtUp({ core }: SimNode): number | undefined {
  const { peers, last, membership } = core?.status() ?? { peers: [], last: 0, membership: undefined };
  return peers.find((peer) => peer.match === last && membership?.voters.has(peer.replicaId))?.replicaId;
}
