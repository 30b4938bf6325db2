/**
 * Lowers the memory budgets of a host's shards when their stored answers, messages and effects would not fit into the
 * host's heap together.
 *
 * For each of these kinds of data, the host has a budget, which is a share of the otherwise unused heap. Shards may
 * take from the host's budget freely until it is used up. From then on, each shard's budget is proportional to what the
 * shard already uses. For example, on a host that is at 120% of its budget, the shards are at 120% of theirs (but see
 * `slope`). A shard that is above its budget refuses its largest users first, such as the object with the most effects.
 *
 * Remembered idempotency keys are different: they never cause a refusal, and the oldest are removed instead.
 *
 * Invariant: these budgets affect only decisions that a replica makes before it proposes an entry, such as whether to
 * accept new commands, messages and effects. Applying an entry never depends on them, because replicas have different
 * heaps.
 */

import type { Heap, TimerHandle, Timers } from "../../../shared/env/env.js";
import { LIMITS } from "../../../shared/limits.js";
import {
  HEAP_USE_THRESHOLDS,
  MEMORY_USE,
  type MemoryReportingStateMachine,
  objectCacheOf,
} from "../../../shared/types/heap.js";
import type { ShardBudgetName } from "../../../shared/types/object-reports.js";
import type { ShardMemoryBudgets } from "../ports/replica-port.js";
import type { BaseObjectMachine } from "../state/machine.js";

/** A shard's whole outbox may be this many times as large as its budget for one destination shard. */
export const OUTBOX_TO_DESTINATION_BUDGET_RATIO = 4;

type Holder = Pick<BaseObjectMachine, "tasks" | "outbox" | "answers" | "data" | "givenUp" | "failedBytes"> &
  MemoryReportingStateMachine;

interface Kind {
  /** The budget of a shard whose host has enough free heap. */
  readonly bytesMax: number;
  /** The host's budget, as a fraction of the free heap. */
  readonly share: number;
  /**
   * How many times faster than the host its shards fill up, once the host exceeds its budget. For example, with a slope
   * of 3, a host at 150% of its budget puts its shards at 250% of theirs. Default: 1.
   *
   * A kind with a large `share` needs a higher slope. A shard refuses all work only at two or three times its budget,
   * and two or three times a large share would not fit into the heap.
   */
  readonly slope?: number;
  /** What counts against the budget of the shard. */
  bytes(machine: Holder): number;
  /** The heap that the items use in addition to `bytes`. heap-budgets.integration.test.ts measures it. */
  extraBytes(machine: Holder): number;
}

const EFFECT_EXTRA_BYTES = 150;
/** The heap overhead of each object that has effects: its entries in the task store, the budget and the queue. */
const EFFECT_USER_BYTES = 600;
const MESSAGE_EXTRA_BYTES = 300;
const CLIENT_EXTRA_BYTES = 400;

const KINDS: Readonly<Record<ShardBudgetName, Kind>> = {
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
    bytesMax: OUTBOX_TO_DESTINATION_BUDGET_RATIO * LIMITS.objectMessagesBytesMax,
    share: 1 / 4,
    bytes: ({ outbox }) => outbox.bytes,
    extraBytes: ({ outbox }) => outbox.all.size * MESSAGE_EXTRA_BYTES,
  },
  failed: {
    bytesMax: LIMITS.objectParkedBytesMax,
    share: 1 / 6,
    bytes: ({ failedBytes }) => failedBytes,
    extraBytes: ({ tasks, givenUp: { kept } }) =>
      (tasks.parked + 2 * kept.count) * MESSAGE_EXTRA_BYTES + tasks.errorChars.messages + kept.errorChars,
  },
  effects: {
    bytesMax: LIMITS.shardEffectsBytesMax,
    // With this slope, a host at 1.5 times its budget puts its shards at 2.5 times theirs, where they refuse all new
    // effects. Even if all effects fail at that point, their shortened errors still fit into the heap.
    share: 0.45,
    slope: 3,
    bytes: ({ tasks }) => tasks.effectBudget.bytes,
    extraBytes: ({ tasks }) =>
      tasks.effects * EFFECT_EXTRA_BYTES + tasks.effectBudget.users * EFFECT_USER_BYTES + tasks.errorChars.effects,
  },
};

/**
 * Each kind of budget gets at least this fraction of the heap, so that an application with much data of its own still
 * works.
 */
const SHARE_MIN = 1 / 64;
/**
 * A shard gets at least this fraction of an even share, which is the host's budget divided by its number of shards.
 * Thus it still accepts some requests while another shard fills the host.
 */
const EVEN_SHARE_MIN = 1 / 4;
/**
 * In the heap, an effect takes up to this many times the size that counts against its shard's budget. So the host
 * multiplies the size of proposed effects, which are not applied yet, by this factor.
 */
const PROPOSED_FACTOR = 3;
/** Remembered idempotency keys get at most this fraction of the heap that other data leaves free. */
const KEYS_SHARE = 1 / 16;
/** How long the sums are cached, because adding up all shards for each command would cost too much. */
const SUMS_MS = 20;

/** Returns the heap bytes that this state machine uses for one kind of data, such as stored answers or effects. */
export function heapBytesOf(machine: Holder, kind: ShardBudgetName): number {
  return KINDS[kind].bytes(machine) + KINDS[kind].extraBytes(machine);
}

/** Constant budgets, for a host whose heap size is not known, as in a simulation. */
export const FIXED_SHARD_MEMORY_BUDGETS: ShardMemoryBudgets = {
  bytesMax: (kind) => KINDS[kind].bytesMax,
  hostFullness: () => 0,
  keyBytesMax: () => LIMITS.hostKeyBytesMax,
  proposedBytes: 0,
  propose() {},
};

/** Returns a hint to append to an overload error if the host's heap has lowered the budget, and otherwise "". */
export function heapLimitErrorSuffixOf(budgets: ShardMemoryBudgets, kind: ShardBudgetName): string {
  return budgets.bytesMax(kind) < KINDS[kind].bytesMax ? " for the heap of this host (--max-old-space-size)" : "";
}

type Sums = Record<ShardBudgetName, number>;

/** Divides a host's free heap into the budgets of its shards for stored answers, messages and effects. */
export class HeapBudgets {
  readonly #timers: Pick<Timers, "after">;
  readonly #limitBytes: number;
  readonly #collections: TimerHandle;
  /**
   * The state machines of all replicas on the host. Followers count too, because they store the same tasks and answers.
   */
  readonly #machines = new Set<Holder>();
  /**
   * For each kind of data, the heap that it could fill: the free heap at the last garbage collection, plus the bytes
   * that this kind was already using then.
   */
  readonly #availableBytes: Sums;
  /** Like `#availableBytes`, for remembered idempotency keys. */
  #availableKeyBytes: number;
  #sums: Sums | undefined;
  #keyBytesMax: number | undefined;
  #proposedBytes = 0;

  constructor(heap: Heap, timers: Pick<Timers, "after">) {
    this.#timers = timers;
    this.#limitBytes = heap.limitBytes();
    const usable = HEAP_USE_THRESHOLDS.full * this.#limitBytes;
    this.#availableBytes = byKind(() => usable);
    this.#availableKeyBytes = usable;
    this.#collections = heap.onCollected((liveBytes) => {
      // Do not count the cache of decoded objects or remembered keys, because they shrink when the memory is needed.
      const neededBytes = liveBytes - this.#cacheBytes() - this.#keyHeapBytes();
      this.#availableKeyBytes = Math.max(0, usable - Math.max(0, neededBytes));
      // A kind may use the heap that all other data leaves free. The size of the other data is `neededBytes` minus the
      // kind's own bytes. That difference can be negative, because some of the kind's bytes, such as large arguments,
      // may lie outside the heap. So clamp it at 0.
      const available = (kind: ShardBudgetName): number => usable - Math.max(0, neededBytes - this.#sum(kind));
      Object.assign(this.#availableBytes, byKind(available));
    });
  }

  /** Includes the state machine's memory in the host's total, until `remove` is called. */
  add(machine: Holder): ShardMemoryBudgets {
    this.#machines.add(machine);
    const budgets = {
      bytesMax: (kind: ShardBudgetName) => this.#bytesMax(kind, KINDS[kind].bytes(machine) + proposed(kind)),
      hostFullness: (kind: ShardBudgetName) =>
        KINDS[kind].bytes(machine) + proposed(kind) === 0 ? 0 : this.#used(kind) / this.#hostBytesMax(kind),
      keyBytesMax: () => this.#shardKeyBytesMax(),
      proposedBytes: 0,
      propose: (bytes: number) => {
        budgets.proposedBytes += bytes;
        this.#proposedBytes += bytes;
        // Negative `bytes` mean that the proposal has settled. If it was applied, its effects are now in the state
        // machine. The cached sum does not include these effects yet, so add them.
        if (bytes < 0 && this.#sums !== undefined) this.#sums.effects -= PROPOSED_FACTOR * bytes;
      },
    };
    const proposed = (kind: ShardBudgetName): number => (kind === "effects" ? budgets.proposedBytes : 0);
    return budgets;
  }

  remove(machine: Holder): void {
    this.#machines.delete(machine);
  }

  close(): void {
    this.#collections.cancel();
  }

  #bytesMax(kind: ShardBudgetName, ownBytes: number): number {
    const hostBytesMax = this.#hostBytesMax(kind);
    const used = this.#used(kind);
    const least = (EVEN_SHARE_MIN * hostBytesMax) / Math.max(1, this.#machines.size);
    const fullness = 1 + (KINDS[kind].slope ?? 1) * (used / hostBytesMax - 1);
    const bytes = used <= hostBytesMax ? ownBytes + hostBytesMax - used : ownBytes / fullness;
    return Math.min(KINDS[kind].bytesMax, Math.max(least, bytes));
  }

  #hostBytesMax(kind: ShardBudgetName): number {
    return Math.max(SHARE_MIN * this.#limitBytes, KINDS[kind].share * this.#availableBytes[kind]);
  }

  #used(kind: ShardBudgetName): number {
    if (this.#sums === undefined) {
      this.#sums = byKind((each) => this.#sum(each));
      this.#timers.after(SUMS_MS, () => {
        this.#sums = undefined;
      });
    }
    return this.#sums[kind] + (kind === "effects" ? PROPOSED_FACTOR * this.#proposedBytes : 0);
  }

  /**
   * Divides the host's budget for keys so that the largest shards are cut to one size, and smaller shards keep all
   * their keys. For example, with a budget of 64 MiB, shards with 4, 40 and 50 MiB may have 30 MiB each.
   */
  #shardKeyBytesMax(): number {
    if (this.#keyBytesMax !== undefined) return this.#keyBytesMax;
    const sizes = Array.from(this.#machines, ({ data }) => data.keys.bytes).sort((a, b) => a - b);
    let leftBytes = Math.min(LIMITS.hostKeyBytesMax, KEYS_SHARE * this.#availableKeyBytes);
    let shards = sizes.length;
    for (const bytes of sizes) {
      if (shards === 1 || bytes > leftBytes / shards) break;
      leftBytes -= bytes;
      shards -= 1;
    }
    this.#keyBytesMax = leftBytes / Math.max(1, shards);
    this.#timers.after(SUMS_MS, () => {
      this.#keyBytesMax = undefined;
    });
    return this.#keyBytesMax;
  }

  /** The size of the remembered keys of the shards that keep their tables in memory. */
  #keyHeapBytes(): number {
    return [...this.#machines].reduce((sum, machine) => sum + (MEMORY_USE in machine ? machine.data.keys.bytes : 0), 0);
  }

  #cacheBytes(): number {
    const caches = new Set([...this.#machines].map(objectCacheOf));
    return [...caches].reduce((sum, cache) => sum + (cache?.bytes ?? 0), 0);
  }

  #sum(kind: ShardBudgetName): number {
    let bytes = 0;
    for (const machine of this.#machines) bytes += heapBytesOf(machine, kind);
    return bytes;
  }
}

function byKind(of: (kind: ShardBudgetName) => number): Sums {
  return {
    answers: of("answers"),
    inbox: of("inbox"),
    outbox: of("outbox"),
    failed: of("failed"),
    effects: of("effects"),
  };
}
