/**
 * The world of a golden trace: Raft cores with disks, messages that wait until a command delivers them, and a clock
 * that only commands advance. After each command all replicas run until they have no more output, and the changes are
 * printed. The network below (test/kit/raft/raft-net.ts) checks its invariants the whole time.
 */

import type { RaftConfig } from "../../../nodehost/raft/types.js";
import type { Message } from "../../../shared/raft/message.js";
import type { ReplicaId } from "../../../shared/types/ids.js";
import { describeMessage } from "../../kit/raft/describe.js";
import { fillDisk, type InitialDisk } from "../../kit/raft/raft-logs.js";
import { type Disk, membershipOf, Net, type TestNode } from "../../kit/raft/raft-net.js";
import { type Before, before, changes, type Happened, messageText, updateText } from "./view.js";

export interface WorldOptions {
  readonly voters: readonly ReplicaId[];
  readonly config: Partial<RaftConfig>;
  readonly disks: ReadonlyMap<ReplicaId, InitialDisk>;
}

/** Selects messages in flight. */
export interface MessageFilter {
  readonly from: ReplicaId | undefined;
  readonly to: ReplicaId | undefined;
  readonly type: string | undefined;
}

const ROUNDS_MAX = 200;

export class GoldenWorld {
  readonly net: Net;
  /** Show the leader's progress of each peer. */
  showPeers = false;
  /** Hide messages and writes. */
  #brief = false;
  #held: Message[] = [];
  readonly #cut = new Set<string>();
  #output: string[] = [];
  #before = new Map<ReplicaId, Before>();
  #happened = new Map<ReplicaId, { writes: string[]; messages: string[] }>();

  constructor(options: WorldOptions) {
    const { voters, config, disks } = options;
    // Fixed, different election timeouts: T for the first voter, and T / 10 more for each further one.
    const randomOf = (id: ReplicaId) => () => ((id - 1) % 10) / 10;
    const initial = disks.size === 0 ? {} : { prepare: (id: ReplicaId, disk: Disk) => fill(disk, disks.get(id)) };
    this.net = new Net({ voters, config, randomOf, ...initial });
    this.net.passes = (m) => !this.#cut.has(`${m.from}>${m.to}`);
    this.net.onWrite = (node, update) => this.#of(node.id).writes.push(`writes ${updateText(update)}`);
  }

  /** Runs one command and returns its output. */
  run(command: () => void, brief: boolean): readonly string[] {
    this.#output = [];
    this.#happened = new Map();
    this.#before = new Map([...this.net.nodes.values()].map((node) => [node.id, before(node)]));
    this.#brief = brief;
    command();
    this.stepAll();
    for (const node of this.net.nodes.values()) this.#show(node);
    return this.#output;
  }

  say(line: string): void {
    this.#output.push(line);
  }

  #of(id: ReplicaId): { writes: string[]; messages: string[] } {
    const known = this.#happened.get(id);
    if (known !== undefined) return known;
    const fresh = { writes: [], messages: [] };
    this.#happened.set(id, fresh);
    return fresh;
  }

  #show(node: TestNode): void {
    const old = this.#before.get(node.id);
    if (!node.alive || old === undefined) return;
    const none: Happened = { writes: [], messages: [] };
    this.#output.push(...changes(old, node, this.#brief ? none : this.#of(node.id), this.showPeers));
  }

  stepAll(): void {
    for (const node of this.net.nodes.values()) {
      for (let i = 0; this.#step(node); i++) if (i > ROUNDS_MAX) throw new Error(`${node.id} never becomes idle`);
    }
  }

  #step(node: TestNode): boolean {
    const { net } = this;
    const sent = net.sent.length;
    const waiting = node.unwritten.length;
    const slow = node.slowDisk;
    if (!net.step(node)) return false;
    for (const m of net.sent.slice(sent)) {
      this.#of(node.id).messages.push(messageText(m, !net.passes(m)));
    }
    if (slow) {
      for (const update of node.unwritten.slice(waiting)) {
        this.#of(node.id).writes.push(`hands over ${updateText(update)}`);
      }
    }
    return true;
  }

  /** Removes and returns the matching messages in flight; prints a line if there are none. */
  take(filter: MessageFilter): Message[] {
    const taken = this.net.messages.filter((m) => matches(m, filter));
    this.net.messages = this.net.messages.filter((m) => !taken.includes(m));
    if (taken.length === 0) this.say("no such message is under way");
    return taken;
  }

  put(messages: readonly Message[]): void {
    this.net.messages.push(...messages);
  }

  deliver(messages: readonly Message[]): void {
    for (const m of messages) {
      if (this.net.nodes.get(m.to)?.alive === true) this.net.deliver(m);
      else this.say(`${describeMessage(m)} finds nobody`);
    }
  }

  /** Delivers messages until none is in flight. */
  settle(): void {
    for (let round = 0; round < ROUNDS_MAX; round++) {
      this.stepAll();
      const batch = this.net.messages;
      if (batch.length === 0) return;
      this.net.messages = [];
      for (const m of batch) this.net.deliver(m);
    }
    throw new Error("the world never becomes idle");
  }

  hold(filter: MessageFilter): void {
    this.#held.push(...this.take(filter));
  }

  copy(filter: MessageFilter): void {
    const taken = this.take(filter);
    this.put(taken);
    this.#held.push(...taken);
  }

  /** Puts the messages that were held back in flight again. */
  release(): void {
    if (this.#held.length === 0) this.say("nothing is held back");
    this.put(this.#held.splice(0));
  }

  cut(from: ReplicaId, to: ReplicaId): void {
    this.#cut.add(`${from}>${to}`);
    this.net.messages = this.net.messages.filter((m) => m.from !== from || m.to !== to);
  }

  heal(): void {
    this.#cut.clear();
  }

  /** Adds a replica with an empty log that waits to hear from a leader. */
  join(id: ReplicaId): void {
    this.#watch(this.net.add(id, membershipOf([])));
  }

  restart(id: ReplicaId): void {
    this.#watch(this.net.restart(id));
  }

  #watch(node: TestNode): void {
    this.#before.set(node.id, before(node));
  }

  /** Rewrites the membership of one replica to these voters, as after a loss of quorum, which raises the lineage. */
  force(id: ReplicaId, voters: readonly ReplicaId[]): void {
    const meta = this.net.snapshot(id);
    const { lineage, configChangeIndex } = meta.membership;
    const membership = { ...membershipOf(voters), lineage: lineage + 1, configChangeIndex };
    this.net.node(id).disk.snapshot = { ...meta, membership };
    this.restart(id);
  }
}

function matches(m: Message, { from, to, type }: MessageFilter): boolean {
  if (from !== undefined && m.from !== from) return false;
  if (to !== undefined && m.to !== to) return false;
  return type === undefined || describeMessage(m).split(" ")[1] === type;
}

function fill(disk: Disk, initial: InitialDisk | undefined): void {
  if (initial === undefined) throw new Error("with `given`, every replica needs one");
  fillDisk(disk, initial);
}
