/**
 * Lowers the budgets of a host's shards when their work would not fit into its heap together. Each kind of work gets a
 * part of the heap that nothing else uses. Shards may take from it freely until it is used up, and from then on each
 * has a budget in proportion to what it holds. So a shard is as full as its host, and refuses its largest users first.
 *
 * Invariant: only the runner's decision to accept work depends on these budgets. What an entry does never depends on
 * them, because replicas have different heaps.
 */

import type { Heap, TimerHandle, Timers } from "../../../shared/env/env.js";
import { LIMITS } from "../../../shared/limits.js";
import { cacheOf, HEAP_SHARES, type HeapUser } from "../../../shared/types/heap.js";
import type { ShardBudget } from "../../../shared/types/object-reports.js";
import type { ShardMachine } from "../state/machine.js";

/** The budget of a shard's whole outbox is that of this many links. */
export const FULL_LINKS_MAX = 4;

type Holder = Pick<ShardMachine, "tasks" | "outbox" | "answers"> & HeapUser;

interface Kind {
  /** The budget of a shard whose host has enough free heap. */
  readonly bytesMax: number;
  /** The host's budget, as a fraction of the free heap. */
  readonly share: number;
  /**
   * A shard refuses all work only at two or three times its budget, which would not fit into the heap if `share` is
   * large. Above the host's budget, its shards therefore get full this many times as fast as the host. Default: 1.
   */
  readonly slope?: number;
  /** What counts against the budget of the shard. */
  bytes(machine: Holder): number;
  /** The heap that the items use in addition to `bytes`. heap-budgets.integration.test.ts measures it. */
  extraBytes(machine: Holder): number;
}

const EFFECT_EXTRA_BYTES = 150;
/** For each object that has effects: its entries in the task store, the budget and the queue. */
const EFFECT_USER_BYTES = 600;
const MESSAGE_EXTRA_BYTES = 300;
const CLIENT_EXTRA_BYTES = 400;

const KINDS: Readonly<Record<ShardBudget, Kind>> = {
  answers: {
    bytesMax: LIMITS.objectAnswersBytesMax,
    share: 1 / 4,
    bytes: ({ answers }) => answers.bytes,
    extraBytes: ({ answers }) => answers.clients * CLIENT_EXTRA_BYTES,
  },
  inbox: {
    bytesMax: LIMITS.objectMessagesBytesMax,
    share: 1 / 6,
    bytes: ({ tasks }) => tasks.messageBytes,
    extraBytes: ({ tasks }) => (tasks.messages - tasks.parked) * MESSAGE_EXTRA_BYTES,
  },
  outbox: {
    bytesMax: FULL_LINKS_MAX * LIMITS.objectMessagesBytesMax,
    share: 1 / 4,
    bytes: ({ outbox }) => outbox.bytes,
    extraBytes: ({ outbox }) => outbox.all.size * MESSAGE_EXTRA_BYTES,
  },
  failed: {
    bytesMax: LIMITS.objectParkedBytesMax,
    share: 1 / 6,
    bytes: ({ tasks }) => tasks.parkedBytes,
    extraBytes: ({ tasks }) => tasks.parked * MESSAGE_EXTRA_BYTES + tasks.errorChars.messages,
  },
  effects: {
    bytesMax: LIMITS.shardEffectsBytesMax,
    // The last effect is refused at 1.5 budgets. If all of them fail then, their short errors still fit into the heap.
    share: 0.45,
    slope: 3,
    bytes: ({ tasks }) => tasks.effectBudget.bytes,
    extraBytes: ({ tasks }) =>
      tasks.effects * EFFECT_EXTRA_BYTES + tasks.effectBudget.users * EFFECT_USER_BYTES + tasks.errorChars.effects,
  },
};

/** Each kind keeps this fraction of the heap, so that an application whose own data is large can still work. */
const SHARE_MIN = 1 / 64;
/**
 * A shard keeps this fraction of an even share, so that it still accepts some work while another one fills the host.
 */
const EVEN_SHARE_MIN = 1 / 4;
/** An effect takes up to this many times its counted size. */
const PROPOSED_FACTOR = 3;
/** How long the sums are cached, because adding up all shards for each command would cost too much. */
const SUMS_MS = 20;

/** The heap bytes that the work of one kind uses in this state machine. */
export function heapBytesOf(machine: Holder, kind: ShardBudget): number {
  return KINDS[kind].bytes(machine) + KINDS[kind].extraBytes(machine);
}

/** The budgets of one shard. */
export interface Budgets {
  /** In the bytes that the shard counts. */
  bytesMax(kind: ShardBudget): number;
  /** The used share of the host's budget; 0 if the shard has no such work. */
  hostFullness(kind: ShardBudget): number;
  /** Size of the effects that commands have started, and that are not applied yet. */
  readonly proposedBytes: number;
  /** Adds to `proposedBytes`. A negative size releases them. */
  propose(bytes: number): void;
}

/** For a host whose heap is not known, as on simulated time. */
export const FIXED_BUDGETS: Budgets = {
  bytesMax: (kind) => KINDS[kind].bytesMax,
  hostFullness: () => 0,
  proposedBytes: 0,
  propose() {},
};

/** The suffix of the error message when work is refused. */
export function heapHint(budgets: Budgets, kind: ShardBudget): string {
  return budgets.bytesMax(kind) < KINDS[kind].bytesMax ? " for the heap of this host (--max-old-space-size)" : "";
}

type Sums = Record<ShardBudget, number>;

export class HeapBudgets {
  readonly #timers: Pick<Timers, "after">;
  readonly #limitBytes: number;
  readonly #collections: TimerHandle;
  /** Followers count too: they hold the same work. */
  readonly #machines = new Set<Holder>();
  /** The part of the heap that the host may fill with each kind: what was free, and what this kind had. */
  readonly #availableBytes: Sums;
  #sums: Sums | undefined;
  #proposedBytes = 0;

  constructor(heap: Heap, timers: Pick<Timers, "after">) {
    this.#timers = timers;
    this.#limitBytes = heap.limitBytes();
    const usable = HEAP_SHARES.full * this.#limitBytes;
    this.#availableBytes = byKind(() => usable);
    this.#collections = heap.onCollected((liveBytes) => {
      // Decoded objects are evicted from the cache when work needs the memory.
      const neededBytes = liveBytes - this.#cacheBytes();
      // Counted bytes may lie outside of the heap, as large arguments do.
      const available = (kind: ShardBudget): number => usable - Math.max(0, neededBytes - this.#sum(kind));
      Object.assign(this.#availableBytes, byKind(available));
    });
  }

  /** Includes the state machine's memory in the host's total, until `remove` is called. */
  add(machine: Holder): Budgets {
    this.#machines.add(machine);
    const budgets = {
      bytesMax: (kind: ShardBudget) => this.#bytesMax(kind, KINDS[kind].bytes(machine) + proposed(kind)),
      hostFullness: (kind: ShardBudget) =>
        KINDS[kind].bytes(machine) + proposed(kind) === 0 ? 0 : this.#used(kind) / this.#hostBytesMax(kind),
      proposedBytes: 0,
      propose: (bytes: number) => {
        budgets.proposedBytes += bytes;
        this.#proposedBytes += bytes;
        // The proposed effects are now counted in the state machine.
        if (bytes < 0 && this.#sums !== undefined) this.#sums.effects -= PROPOSED_FACTOR * bytes;
      },
    };
    const proposed = (kind: ShardBudget): number => (kind === "effects" ? budgets.proposedBytes : 0);
    return budgets;
  }

  remove(machine: Holder): void {
    this.#machines.delete(machine);
  }

  close(): void {
    this.#collections.cancel();
  }

  #bytesMax(kind: ShardBudget, ownBytes: number): number {
    const hostBytesMax = this.#hostBytesMax(kind);
    const used = this.#used(kind);
    const least = (EVEN_SHARE_MIN * hostBytesMax) / Math.max(1, this.#machines.size);
    const fullness = 1 + (KINDS[kind].slope ?? 1) * (used / hostBytesMax - 1);
    const bytes = used <= hostBytesMax ? ownBytes + hostBytesMax - used : ownBytes / fullness;
    return Math.min(KINDS[kind].bytesMax, Math.max(least, bytes));
  }

  #hostBytesMax(kind: ShardBudget): number {
    return Math.max(SHARE_MIN * this.#limitBytes, KINDS[kind].share * this.#availableBytes[kind]);
  }

  #used(kind: ShardBudget): number {
    if (this.#sums === undefined) {
      this.#sums = byKind((each) => this.#sum(each));
      this.#timers.after(SUMS_MS, () => {
        this.#sums = undefined;
      });
    }
    return this.#sums[kind] + (kind === "effects" ? PROPOSED_FACTOR * this.#proposedBytes : 0);
  }

  #cacheBytes(): number {
    const caches = new Set([...this.#machines].map(cacheOf));
    return [...caches].reduce((sum, cache) => sum + (cache?.bytes ?? 0), 0);
  }

  #sum(kind: ShardBudget): number {
    let bytes = 0;
    for (const machine of this.#machines) bytes += heapBytesOf(machine, kind);
    return bytes;
  }
}

function byKind(of: (kind: ShardBudget) => number): Sums {
  return {
    answers: of("answers"),
    inbox: of("inbox"),
    outbox: of("outbox"),
    failed: of("failed"),
    effects: of("effects"),
  };
}
