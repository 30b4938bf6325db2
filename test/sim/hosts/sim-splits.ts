/**
 * Stands in for the masters in splits of simulated shards. It follows their sequence of steps
 * (docs/internals/splitting.md), aborts at any step before the publication, and lets any request arrive again much
 * later.
 *
 * Invariants: no slot ever has two shards that take commands, and in the end each has one. A retired shard keeps no
 * object, and any other only those of its slots. A child that lacks changes of its parent takes no command.
 */
import assert from "node:assert/strict";
import { defined } from "../../../shared/assert.js";
import {
  createShardOperationCaller,
  encodeShardOperationCall,
  type ShardOperationSignatures,
} from "../../../shared/objects/operations.js";
import { FIRST_CHILD, type Incident } from "./object-faults.js";
import { type Birth, SimChildren } from "./sim-children.js";
import { SHARDS, type SimKeyspace, type SimObjects } from "./sim-objects.js";
import { type Range, SimRegistry, shardIn } from "./sim-registry.js";

const HOSTS = [0, 1, 2];
const SPLITS_MAX = 3;
/** A longer pause is aborted. */
const PAUSE_MAX_MS = 2_500;
const POLL_MS = 5;
const LATE_MS = 2_000;

type Step = "freeze" | "thaw" | "retire";

interface Attached {
  readonly objects: SimObjects;
  readonly registry: SimRegistry;
  readonly children: SimChildren;
}

export class SimSplits {
  readonly log: string[] = [];
  readonly counts = { published: 0, aborted: 0 };
  readonly #shardIds = [...SHARDS];
  /** Every shard that ever existed, with the newest state that any replica has shown. */
  readonly #seen = new Map<number, { readonly range: Range; index: number; isOpen: boolean }>();
  readonly #background: Promise<unknown>[] = [];
  readonly #problems: string[] = [];
  #attached: Attached | undefined;
  #splitId = 0;

  /** The option `keyspace` of SimObjects. */
  readonly attach = (objects: SimObjects): SimKeyspace => {
    const registry = new SimRegistry(objects);
    const children = new SimChildren(objects, registry);
    this.#attached = { objects, registry, children };
    for (const range of registry.ranges) this.#seen.set(range.shardId, { range, index: 0, isOpen: true });
    return {
      shardIds: this.#shardIds,
      shardOf: (key) => shardIn(registry.anyRanges(), key),
      peersOf: (number) => registry.peersOf(number),
      start: (number, app) => children.start(number, app),
    };
  };

  get registry(): SimRegistry {
    return this.#parts.registry;
  }

  get #parts(): Attached {
    return defined(this.#attached, "the hosts of a run");
  }

  /** Resolves when the last split has ended, and all its replicas exist. */
  async splitWhile(running: () => boolean, incidents: Incident[]): Promise<void> {
    const { objects, registry } = this.#parts;
    const { world, env } = objects.cluster;
    const pollTimer = env.timers.every(POLL_MS, () => this.#checkRanges());
    while (running() && this.counts.published < SPLITS_MAX) {
      await objects.pause(world.random.int(2_000));
      const wide = registry.ranges.filter(({ firstSlot, lastSlot }) => lastSlot - firstSlot > 1000);
      const fromMs = world.wallClockMs;
      await this.#split(defined(wide[world.random.int(wide.length)], "a shard to split"));
      incidents.push({ fault: "split", fromMs, toMs: world.wallClockMs });
    }
    await Promise.all(this.#background);
    pollTimer.cancel();
  }

  /** Splits the shard of this key, and repeats that until it is published. */
  async splitAt(key: string): Promise<void> {
    const { registry } = this.#parts;
    const shardId = shardIn(registry.ranges, key);
    for (;;) {
      const parent = registry.ranges.find((range) => range.shardId === shardId);
      if (parent === undefined) return;
      await this.#split(parent);
    }
  }

  /** Call it when all replicas have caught up. Throws at the first broken invariant. */
  check(): void {
    const { objects, registry } = this.#parts;
    this.#checkRanges();
    assert.deepEqual(this.#problems, []);
    for (const shardId of this.#shardIds) {
      const hasSlots = registry.ranges.some((range) => range.shardId === shardId);
      const machines = objects.machines([shardId]);
      assert.equal(machines.length, HOSTS.length, `shard ${shardId} has all its replicas`);
      for (const machine of machines) {
        assert.equal(machine.isFrozen, !hasSlots, `shard ${shardId} takes commands if and only if it has slots`);
        const keys = [...machine.counts().keys()].flatMap((type) => machine.keys(type, undefined, 1000));
        const foreign = keys.filter((key) => shardIn(registry.ranges, key) !== shardId);
        assert.deepEqual(foreign, [], `shard ${shardId} has objects of other shards`);
      }
    }
  }

  async #split(parent: Range): Promise<void> {
    const { objects, registry } = this.#parts;
    const { world } = objects.cluster;
    const splitId = ++this.#splitId;
    const endMs = world.nowMs + (world.random.int(4) === 0 ? world.random.int(150) : PAUSE_MAX_MS);
    const isLate = (): boolean => world.nowMs >= endMs;
    this.#note(`split ${splitId} of shard ${parent.shardId}`);
    // One split in four freezes first, as all do below feature level 12.
    const isPrepared = world.random.int(4) > 0;
    let sealedIndex = 0;
    for (; !isPrepared && sealedIndex === 0 && !isLate(); await objects.pause(10)) {
      const late = objects.pause(endMs - world.nowMs).then(() => ({ sealedIndex: 0 }));
      ({ sealedIndex } = await Promise.race([this.#send(parent.shardId, "freeze", { splitId }), late]));
    }
    const birth = isPrepared || sealedIndex > 0 ? this.#createChildren(parent, splitId, sealedIndex) : undefined;
    const children = birth?.children ?? [];
    const hasQuorum = ({ shardId }: Range): boolean => objects.cluster.leaderNow(shardId) !== -1;
    while (!isLate() && !children.every(hasQuorum)) await objects.pause(10);
    if (isPrepared) await objects.pause(world.random.int(300));
    const isComplete = ({ shardId }: Range): boolean =>
      objects.machines([shardId]).some(({ split }) => split.splitId === splitId && split.awaitedPart === 0);
    let isLost = false;
    for (; birth !== undefined && !isLost && !isLate() && !children.every(isComplete); await objects.pause(10)) {
      const freezing = this.#parts.children.freeze(birth);
      this.#inBackground(freezing);
      isLost = !(await Promise.race([freezing, objects.pause(endMs - world.nowMs)]));
    }
    this.#checkRanges();
    if (birth === undefined || isLost || isLate() || world.random.int(8) === 0)
      return await this.#abort(parent, splitId, birth);
    this.#note(`split ${splitId} is published: ${children.map(({ shardId }) => shardId)}`);
    registry.publish(parent, children);
    this.counts.published += 1;
    birth.fate = "published";
    this.#shardIds.push(...children.map(({ shardId }) => shardId));
    // A master may fail between any two of these.
    const delayed = (send: () => Promise<unknown>) =>
      objects.pause(world.random.int(world.random.int(3) === 0 ? 500 : 10)).then(send);
    const named = children.map(({ shardId, firstSlot }) => ({ shardId, firstSlot }));
    await Promise.all([
      ...children.map(({ shardId }) => delayed(() => this.#send(shardId, "thaw", { splitId }))),
      delayed(() => this.#send(parent.shardId, "retire", { splitId, children: named })),
    ]);
  }

  #createChildren(parent: Range, splitId: number, sealedIndex: number): Birth {
    const { objects } = this.#parts;
    const { firstSlot, lastSlot, shardId: parentShardId } = parent;
    const middle = Math.ceil((firstSlot + lastSlot) / 2);
    const seen = this.#seen.get(parentShardId);
    if (seen !== undefined && seen.index <= sealedIndex) Object.assign(seen, { index: sealedIndex, isOpen: false });
    const shardId = FIRST_CHILD + 2 * (splitId - 1);
    const children = [
      { shardId, firstSlot, lastSlot: middle - 1 },
      { shardId: shardId + 1, firstSlot: middle, lastSlot },
    ];
    const birth: Birth = { parentShardId, splitId, children, fate: "open" };
    for (const range of children) this.#seen.set(range.shardId, { range, index: 0, isOpen: false });
    for (const number of HOSTS) {
      const { random } = objects.cluster.world;
      const delayMs = random.int(random.int(6) === 0 ? 800 : 10);
      this.#inBackground(objects.pause(delayMs).then(() => this.#parts.children.create(birth, number)));
    }
    return birth;
  }

  async #abort(parent: Range, splitId: number, birth: Birth | undefined): Promise<void> {
    this.#note(`split ${splitId} is aborted`);
    this.counts.aborted += 1;
    if (birth !== undefined) birth.fate = "deleted";
    await this.#send(parent.shardId, "thaw", { splitId });
  }

  /** Sends a request until it is answered. A copy of it arrives later. */
  #send<Name extends Step>(
    shardId: number,
    name: Name,
    request: ShardOperationSignatures[Name][0],
  ): Promise<ShardOperationSignatures[Name][1]> {
    const { objects } = this.#parts;
    const { random } = objects.cluster.world;
    const late = objects
      .pause(random.int(LATE_MS))
      .then(() => objects.deliver(encodeShardOperationCall(shardId, name, request)));
    // Nobody waits for its answer.
    this.#background.push(late.catch(() => {}));
    return createShardOperationCaller((call) => objects.send(call, random.int(HOSTS.length)))(shardId, name, request);
  }

  #inBackground(work: Promise<unknown>): void {
    this.#background.push(work.catch((error: unknown) => this.#problems.push(`a child cannot be made: ${error}`)));
  }

  #checkRanges(): void {
    for (const [shardId, seen] of this.#seen) {
      for (const { index, isFrozen, split } of this.#parts.objects.machines([shardId])) {
        if (index > seen.index) Object.assign(seen, { index, isOpen: !isFrozen });
        if (!isFrozen && split.awaitedPart > 0) this.#problems.push(`shard ${shardId} is open, but not complete`);
      }
    }
    const open = [...this.#seen.values()].flatMap(({ range, isOpen }) => (isOpen ? range : []));
    open.sort((a, b) => a.firstSlot - b.firstSlot);
    for (const [at, { shardId, firstSlot }] of open.entries()) {
      const lower = open[at - 1];
      if (lower !== undefined && lower.lastSlot >= firstSlot && this.#problems.length === 0)
        this.#problems.push(`shards ${lower.shardId} and ${shardId} both take commands for slot ${firstSlot}`);
    }
  }

  #note(what: string): void {
    this.log.push(`${this.#parts.objects.cluster.world.wallClockMs} ${what}`);
  }
}
