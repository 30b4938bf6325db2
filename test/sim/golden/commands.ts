/**
 * The commands of golden traces. "1>2" names a link, "1>" and ">2" all links from or to a replica. A message type
 * (Vote, Replicate, …) may follow.
 *
 *   nodes 3 [preVote=off] [checkQuorum=off] [messages=N] [bytes=N]   voters 1 … N with an empty log, all followers
 *   given 2 term 3 vote 0 commit 1 log 1 1 2       before nodes: the content of disk 2; `log` has the entries' terms
 *   show peers                                     from here on, show the leader's progress of each peer
 *   campaign 1 · propose 1 "x" "y" · read 1 [count] · transfer 1 2 · stepdown 1
 *   change 1 addVoter|addNonVoting|remove 4 · join 4
 *   change 1 addVoter 4 2    replica 4 replaces replica 2 by joint consensus
 *   deliver [1>2] [Type]     deliver the messages in flight once
 *   settle                   deliver until nothing is in flight (messages are not shown)
 *   drop, hold, copy [1>2] [Type]   lose messages · hold them back until `release` · hold back a copy
 *   cut 1>2 …  cut 3  heal   links lose all messages until `heal`
 *   elapse 200               advance the time of all replicas
 *   tick 1 [200]             the same, then run the due timers of replica 1
 *   run 200                  advance the time in steps of 50 ms, with all timers and messages (not shown)
 *   disk 2 slow|fast · persist 2 [1]   writes on a slow disk wait for persist, which makes all (or the first N) durable
 *   applier 2 slow|fast · apply 2      the same for applying entries
 *   crash 2 · restart 2      a crash loses everything that is not durable
 *   evidence 2 1             replica 2 gets evidence that the host of replica 1 has failed
 *   snapshot 1               take a snapshot at the applied index and compact the log
 *   stream 1 [lost|to 3]     send the newest snapshot to all that need it · it fails · to 3 without a request
 *   force 1 1 2              rewrite the membership of replica 1 to voters 1 and 2 and raise its lineage
 *   status [1] · log 1       show the state, or the terms of the log
 */

import type { RaftConfig } from "../../../nodehost/raft/index.js";
import { MessageType } from "../../../shared/raft/message.js";
import type { ReplicaId, Term } from "../../../shared/types/ids.js";
import type { ConfigChangeKind } from "../../../shared/types/membership.js";
import { describeStatus } from "../../kit/raft/describe.js";
import { inspect } from "../../kit/raft/invariants.js";
import type { InitialDisk } from "../../kit/raft/raft-logs.js";
import { wordsOf } from "./format.js";
import { GoldenWorld, type MessageFilter } from "./world.js";

type Run = (world: GoldenWorld, args: readonly string[]) => void;

const CHANGES: readonly ConfigChangeKind[] = ["addVoter", "addNonVoting", "addWitness", "remove"];

function number(word: string | undefined): number {
  const value = Number(word);
  if (word === undefined || !Number.isSafeInteger(value) || value < 0) throw new Error(`not a number: ${word}`);
  return value;
}

/** Throws if there are more than `count` words. */
function only(args: readonly string[], count: number): void {
  if (args.length > count) throw new Error(`too many words: ${args.slice(count).join(" ")}`);
}

function linkOf(word: string): { from: ReplicaId | undefined; to: ReplicaId | undefined } {
  const match = /^(\d*)>(\d*)$/.exec(word);
  if (match === null) throw new Error(`not a link such as 1>2: ${word}`);
  const side = (text = "") => (text === "" ? undefined : Number(text));
  return { from: side(match[1]), to: side(match[2]) };
}

function filterOf(args: readonly string[]): MessageFilter {
  only(args, 2);
  const type = args.find((word) => !word.includes(">"));
  if (type !== undefined && !(type in MessageType)) throw new Error(`no message type: ${type}`);
  return { ...linkOf(args.find((word) => word.includes(">")) ?? ">"), type };
}

function cut(world: GoldenWorld, args: readonly string[]): void {
  const all = [...world.net.nodes.keys()];
  for (const word of args) {
    if (word.includes(">")) {
      const { from, to } = linkOf(word);
      for (const a of from === undefined ? all : [from]) for (const b of to === undefined ? all : [to]) world.cut(a, b);
      continue;
    }
    for (const other of all) {
      world.cut(number(word), other);
      world.cut(other, number(word));
    }
  }
}

function slowness(word: string | undefined): boolean {
  if (word !== "slow" && word !== "fast") throw new Error(`slow or fast, not ${word}`);
  return word === "slow";
}

function tick(world: GoldenWorld, [id, ms]: readonly string[]): void {
  const { net } = world;
  if (ms !== undefined) net.nowMs += number(ms);
  const { raft } = net.node(number(id));
  if (raft.deadlineMs > net.nowMs) world.say("no timer of it is due");
  raft.tick(net.nowMs);
}

function change(world: GoldenWorld, [at, kind, id, replaces]: readonly string[]): void {
  const known = CHANGES.find((name) => name === kind);
  if (known === undefined) throw new Error(`one of ${CHANGES.join(", ")}, not ${kind}`);
  world.net.change(number(at), known, number(id), replaces === undefined ? undefined : number(replaces));
}

function persist(world: GoldenWorld, [id, count]: readonly string[]): void {
  const node = world.net.node(number(id));
  if (node.unwritten.length === 0) world.say("nothing waits for the disk");
  const later = count === undefined ? [] : node.unwritten.splice(number(count));
  world.net.flush(node.id);
  node.unwritten.push(...later);
}

function stream(world: GoldenWorld, [id, how, to]: readonly string[]): void {
  const { net } = world;
  const node = net.node(number(id));
  if (how === "to") {
    const witness = node.membership.witnesses.has(number(to));
    node.snapshotRequests.push({ to: number(to), term: node.raft.term, witness });
  }
  if (node.snapshotRequests.length === 0) world.say("nobody wants a snapshot");
  if (how === undefined || how === "to") {
    net.stream(node.id);
    return;
  }
  if (how !== "lost") throw new Error(`lost, to N or nothing, not ${how}`);
  for (const { to } of node.snapshotRequests.splice(0)) {
    node.raft.snapshotSent(to, node.disk.snapshot?.index ?? 0, false);
  }
}

function status(world: GoldenWorld, [id]: readonly string[]): void {
  for (const node of world.net.nodes.values()) {
    if (id !== undefined && node.id !== number(id)) continue;
    world.say(node.alive ? describeStatus(node.raft.status()) : `${node.id} is down`);
  }
}

function log(world: GoldenWorld, [id]: readonly string[]): void {
  const node = world.net.node(number(id));
  const { first, last } = inspect(node.raft);
  const terms: string[] = [];
  for (let index = first; index <= last; index++) {
    const unwritten = node.unwritten.flatMap((u) => u.blocks).filter((b) => b.first <= index && index <= b.last);
    terms.push(`${index}/t${unwritten.at(-1)?.term ?? node.disk.term(index) ?? "?"}`);
  }
  world.say(terms.join(" "));
}

const COMMANDS: Readonly<Record<string, Run>> = {
  show: (w, [what]) => {
    if (what !== "peers") throw new Error(`peers, not ${what}`);
    w.showPeers = true;
  },
  campaign: (w, [id]) => w.net.node(number(id)).raft.campaign(w.net.nowMs),
  stepdown: (w, [id]) => w.net.node(number(id)).raft.stepDown(w.net.nowMs),
  evidence: (w, [id, member]) => w.net.node(number(id)).raft.memberFailed(number(member), w.net.nowMs),
  propose: (w, [id, ...texts]) => w.net.propose(number(id), ...texts),
  read: (w, [id, count = "1"]) => {
    for (let i = 0; i < number(count); i++) w.net.read(number(id));
  },
  transfer: (w, [id, target]) => {
    const refusal = w.net.node(number(id)).raft.transferLeadership(number(target), w.net.nowMs);
    if (refusal !== undefined) w.say(`refused: ${refusal}`);
  },
  change,
  join: (w, [id]) => w.join(number(id)),
  deliver: (w, args) => w.deliver(w.take(filterOf(args))),
  settle: (w) => w.settle(),
  drop: (w, args) => {
    w.take(filterOf(args));
  },
  hold: (w, args) => w.hold(filterOf(args)),
  copy: (w, args) => w.copy(filterOf(args)),
  release: (w) => w.release(),
  cut,
  heal: (w) => w.heal(),
  elapse: (w, [ms]) => {
    w.net.nowMs += number(ms);
  },
  tick,
  run: (w, [ms]) => w.net.elapse(number(ms), 50),
  disk: (w, [id, how]) => {
    w.net.node(number(id)).slowDisk = slowness(how);
  },
  persist,
  applier: (w, [id, how]) => {
    w.net.node(number(id)).slowApply = slowness(how);
  },
  apply: (w, [id]) => w.net.apply(number(id)),
  crash: (w, [id]) => {
    w.net.crash(number(id));
  },
  restart: (w, [id]) => w.restart(number(id)),
  snapshot: (w, [id]) => {
    w.net.snapshot(number(id));
  },
  stream,
  force: (w, [id, ...voters]) => w.force(number(id), voters.map(number)),
  status,
  log,
};

/** Runs the commands of one trace in order. */
export class Player {
  readonly #disks = new Map<ReplicaId, InitialDisk>();
  #world: GoldenWorld | undefined;

  /** Runs one line and returns its output. Throws on an invalid line and on a violated invariant. */
  play(text: string): readonly string[] {
    const [name = "", ...args] = wordsOf(text);
    if (name === "given" || name === "nodes") {
      if (this.#world !== undefined) throw new Error(`${name} comes first`);
      if (name === "given") this.#given(args);
      else this.#world = this.#nodes(args);
      return [];
    }
    const run = COMMANDS[name];
    const world = this.#world;
    if (run === undefined || world === undefined) throw new Error(`no such command here: ${name}`);
    return world.run(() => run(world, args), name === "settle" || name === "run");
  }

  #given([id, ...rest]: readonly string[]): void {
    const match = /^term (\d+) vote (\d+) commit (\d+) log ([\d ]*)$/.exec(rest.join(" "));
    if (match === null) throw new Error("expected: given ID term T vote V commit C log T T T …");
    const [term, vote, commit] = match.slice(1, 4).map(Number);
    const terms: Term[] = (match[4] ?? "").split(" ").filter(Boolean).map(Number);
    this.#disks.set(number(id), { term: term ?? 0, vote: vote ?? 0, commit: commit ?? 0, terms });
  }

  #nodes([count, ...settings]: readonly string[]): GoldenWorld {
    const config: { -readonly [K in keyof RaftConfig]?: RaftConfig[K] } = {};
    for (const setting of settings) {
      const [name, value] = setting.split("=");
      if (name === "preVote" || name === "checkQuorum") config[name] = value !== "off";
      else if (name === "messages") config.inflightMessagesMax = number(value);
      else if (name === "bytes") config.replicateBytesMax = number(value);
      else if (name === "cache") config.cacheBytesMax = number(value);
      else throw new Error(`no such setting: ${setting}`);
    }
    const voters = Array.from({ length: number(count) }, (_, i) => i + 1);
    return new GoldenWorld({ voters, config, disks: this.#disks });
  }
}
