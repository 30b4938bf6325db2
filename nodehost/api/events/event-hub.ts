/**
 * Delivers the events of a host to the listeners given at `open`, and to observers. The engine only queues an event;
 * listeners run later, outside of the engine's processing loop, in batches of limited size.
 *
 * Invariants: no queue exceeds its capacity, and dropped events are counted; events keep their order; an error in a
 * listener or filter never reaches the engine.
 */

import { PullIterator } from "../../../shared/collections/pull-iterator.js";
import type { Logger, TimerHandle, Timers } from "../../../shared/env/env.js";
import { errorText, OpError } from "../../../shared/errors.js";
import { FUNCTION, NUMBER, narrowing, OptionTable, SIGNAL, STRINGS } from "../../../shared/input/option-table.js";
import { LIMITS } from "../../../shared/limits.js";
import { isSafeUint, type ShardId } from "../../../shared/types/ids.js";
import type {
  ConnectionEvent,
  DirectoryRefusedEvent,
  HostEvent,
  HostEventType,
  LeaderUpdatedEvent,
  MembershipChangedEvent,
  ReplicaFaultedEvent,
  ReplicaLifeEvent,
  ShuttingDownEvent,
  SnapshotEvent,
  SnapshotSendEvent,
} from "../../engine/index.js";
import { publishDiagnosticsEvent } from "./diagnostics.js";

const OBSERVE_OPTIONS = new OptionTable<ObserveOptions>({
  types: narrowing(STRINGS),
  shardId: narrowing(NUMBER),
  filter: narrowing(FUNCTION),
  capacity: NUMBER,
  signal: SIGNAL,
});

/**
 * Callbacks for the events of a host. They run one at a time, outside of the host's Raft processing, in the order of
 * the events, and may call the host. A slow listener delays the others. If the queue is full (LIMITS.eventQueueMax),
 * the oldest events are dropped and counted; see `eventStats`. Errors thrown by listeners are only logged.
 */
export interface HostListeners {
  /** The leader or term of a shard has changed, as far as a replica on this host knows. */
  leaderUpdated?(event: LeaderUpdatedEvent): void;
  /** A replica has started: it serves requests, or waits for its peers. */
  replicaReady?(event: ReplicaLifeEvent): void;
  /** A replica was stopped, by a call or by `close`. */
  replicaUnloaded?(event: ReplicaLifeEvent): void;
  /** The data of a replica was removed. */
  replicaDeleted?(event: ReplicaLifeEvent): void;
  /**
   * A replica has stopped working: it was fenced, removed or superseded. `fault` is the reason. You should then stop
   * the replica.
   */
  replicaFaulted?(event: ReplicaFaultedEvent): void;
  /** A membership change was applied here. Its index is the new config change index. */
  membershipChanged?(event: MembershipChangedEvent): void;
  /** A replica on this host has saved a snapshot. The snapshot is recorded in the replica's log. */
  snapshotCreated?(event: SnapshotEvent): void;
  /** A snapshot from the leader was received and stored. It is restored next. */
  snapshotReceived?(event: SnapshotEvent): void;
  /** A received snapshot was restored. The replica has the state of `index`. */
  snapshotRecovered?(event: SnapshotEvent): void;
  /** Older snapshot files were removed; `index` is the index of the newest snapshot. */
  snapshotCompacted?(event: SnapshotEvent): void;
  /** Log entries up to `index` were removed, because a snapshot covers them. */
  logCompacted?(event: SnapshotEvent): void;
  /** `requestCompaction` has removed log entries up to `index`. */
  logDbCompacted?(event: SnapshotEvent): void;
  /** This host has started to send a snapshot to a member that lacks entries. */
  snapshotSendStarted?(event: SnapshotSendEvent): void;
  /** The member has received the whole snapshot. */
  snapshotSendCompleted?(event: SnapshotSendEvent): void;
  /** Sending a snapshot has failed. The leader tries again. */
  snapshotSendAborted?(event: SnapshotSendEvent): void;
  /** A connection to another host was established, and the host's identity was verified. */
  connectionEstablished?(event: ConnectionEvent): void;
  /** Another host cannot be reached, or the connection to it was lost. The host tries again. */
  connectionFailed?(event: ConnectionEvent): void;
  /** Peers or masters refuse this data directory as outdated or copied. All replicas on this host have stopped. */
  directoryRefused?(event: DirectoryRefusedEvent): void;
  /** The host is closing. This event and all earlier ones are delivered before `close` resolves. */
  hostShuttingDown?(event: ShuttingDownEvent): void;
}

/** Selects the events of an observer. */
export interface ObserveOptions {
  /** Event types. Default: all. */
  readonly types?: readonly HostEventType[];
  /** Selects only the events of this shard's replicas. Default: all events, including those that concern no replica. */
  readonly shardId?: ShardId;
  /**
   * Called for each event that matches the fields above. It runs synchronously during the host's Raft processing, so it
   * must be fast. If it throws, the event is skipped.
   */
  readonly filter?: (event: HostEvent) => boolean;
  /** Number of events that can wait to be read. If more wait, the oldest are dropped. 1 to 65,536. Default 1,024. */
  readonly capacity?: number;
  /** Closes the observer when aborted. */
  readonly signal?: AbortSignal;
}

/**
 * `delivered` and `dropped` count the listeners' events since the host was opened. `queued` is the number of events
 * that are waiting for the listeners now, and `observers` is the current number of observers.
 */
export interface EventStats {
  readonly delivered: number;
  readonly dropped: number;
  readonly queued: number;
  readonly observers: number;
}

const CAPACITY_DEFAULT = 1_024;
const CAPACITY_MAX = 65_536;

class BoundedQueue {
  readonly #capacity: number;
  #items: HostEvent[] = [];
  #head = 0;
  dropped = 0;

  constructor(capacity: number) {
    this.#capacity = capacity;
  }

  get size(): number {
    return this.#items.length - this.#head;
  }

  push(event: HostEvent): void {
    if (this.size === this.#capacity) {
      this.shift();
      this.dropped += 1;
    }
    this.#items.push(event);
  }

  shift(): HostEvent | undefined {
    const event = this.#items[this.#head];
    if (event === undefined) return undefined;
    this.#head += 1;
    if (this.#head * 2 > this.#items.length) {
      this.#items = this.#items.slice(this.#head);
      this.#head = 0;
    }
    return event;
  }
}

/** Events for one reader: `for await (const event of host.observe(…))`. End it with `break` or `close`. */
export class EventObserver implements AsyncIterableIterator<HostEvent> {
  readonly #queue: BoundedQueue;
  readonly #reader: PullIterator<HostEvent>;
  #observed = 0;

  /** @internal Use `observe`. */
  constructor(capacity: number, leave: (self: EventObserver) => void) {
    this.#queue = new BoundedQueue(capacity);
    const take = (): HostEvent | undefined => this.#queue.shift();
    this.#reader = new PullIterator(take, () => leave(this));
  }

  /** Number of events that matched the filters. */
  get observed(): number {
    return this.#observed;
  }

  /** Number of matching events that were dropped because they were not read in time. */
  get dropped(): number {
    return this.#queue.dropped;
  }

  /** @internal */
  push(event: HostEvent): void {
    this.#observed += 1;
    this.#queue.push(event);
    this.#reader.wake();
  }

  /** @internal Ends the observer. Waiting events can still be read. */
  end(): void {
    this.#reader.end();
  }

  /** Waits for the next event. `done` is true when the observer or the host is closed and no events are waiting. */
  next(): Promise<IteratorResult<HostEvent>> {
    return this.#reader.next();
  }

  /** Closes the observer. Waiting events can still be read. Idempotent. */
  close(): void {
    void this.#reader.return();
  }

  /** Called by `break` in a `for await` loop. Closes the observer. */
  return(): Promise<IteratorResult<HostEvent>> {
    return this.#reader.return();
  }

  /** Returns the observer itself, so that all loops share the same events. */
  [Symbol.asyncIterator](): this {
    return this;
  }
}

interface Watcher {
  readonly types: ReadonlySet<HostEventType> | undefined;
  readonly shardId: ShardId | undefined;
  readonly filter: ((event: HostEvent) => boolean) | undefined;
}

/**
 * A listener that accepts any event. `#deliver` calls listeners through this type. That is safe because `#deliver`
 * selects the listener by the event's `type`.
 */
interface AnyListener {
  call(event: HostEvent): void;
}

export interface EventHubOptions {
  readonly timers: Timers;
  readonly logger: Logger;
  readonly listeners?: HostListeners | undefined;
}

/** Queues the events of a host, and delivers them to its listeners and observers. */
export class EventHub {
  readonly #timers: Timers;
  readonly #logger: Logger;
  readonly #listeners: HostListeners;
  readonly #observers = new Map<EventObserver, Watcher>();
  readonly #queue = new BoundedQueue(LIMITS.eventQueueMax);
  #delivered = 0;
  #timer: TimerHandle | undefined;
  #closed = false;

  constructor({ timers, logger, listeners = {} }: EventHubOptions) {
    this.#timers = timers;
    this.#logger = logger;
    this.#listeners = listeners;
  }

  /** Queues an event for the observers and listeners. The engine calls it from its processing loop. */
  readonly publish = (event: HostEvent): void => {
    if (this.#closed) return;
    publishDiagnosticsEvent(event);
    for (const [observer, watcher] of this.#observers) if (this.#concerns(watcher, event)) observer.push(event);
    if (this.#listeners[event.type] === undefined) return;
    this.#queue.push(event);
    this.#timer ??= this.#timers.soon(() => this.#deliverSome());
  };

  /** Throws DL_ERR_INVALID_ARGUMENT if `capacity` is out of range. */
  observe(options: ObserveOptions = {}): EventObserver {
    OBSERVE_OPTIONS.check("observe", options);
    const { types, shardId, filter, capacity = CAPACITY_DEFAULT, signal } = options;
    if (!isSafeUint(capacity) || capacity < 1 || capacity > CAPACITY_MAX) {
      throw new OpError("DL_ERR_INVALID_ARGUMENT", `capacity is ${String(capacity)}, expected 1 to ${CAPACITY_MAX}`);
    }
    const abort = (): void => observer.close();
    const observer = new EventObserver(capacity, (self) => {
      this.#observers.delete(self);
      signal?.removeEventListener("abort", abort);
    });
    if (this.#closed || signal?.aborted === true) {
      observer.end();
      return observer;
    }
    this.#observers.set(observer, { types: types === undefined ? undefined : new Set(types), shardId, filter });
    signal?.addEventListener("abort", abort, { once: true });
    return observer;
  }

  stats(): EventStats {
    const { dropped, size } = this.#queue;
    return { delivered: this.#delivered, dropped, queued: size, observers: this.#observers.size };
  }

  /** Delivers all waiting events, then closes all observers. */
  close(): void {
    if (this.#closed) return;
    this.#closed = true;
    this.#timer?.cancel();
    for (let event = this.#queue.shift(); event !== undefined; event = this.#queue.shift()) this.#deliver(event);
    for (const observer of [...this.#observers.keys()]) observer.close();
  }

  #concerns({ types, shardId, filter }: Watcher, event: HostEvent): boolean {
    if (types?.has(event.type) === false) return false;
    if (shardId !== undefined && !("shardId" in event && event.shardId === shardId)) return false;
    try {
      return filter === undefined || filter(event);
    } catch (error) {
      this.#logger.error({ event: event.type, error: errorText(error) }, "the filter of an observer threw");
      return false;
    }
  }

  #deliverSome(): void {
    this.#timer = undefined;
    for (let left = LIMITS.eventsPerDelivery; left > 0; left--) {
      const event = this.#queue.shift();
      if (event === undefined) return;
      this.#deliver(event);
    }
    this.#timer ??= this.#timers.soon(() => this.#deliverSome());
  }

  #deliver(event: HostEvent): void {
    this.#delivered += 1;
    try {
      const listener: AnyListener["call"] | undefined = this.#listeners[event.type];
      listener?.call(this.#listeners, event);
    } catch (error) {
      this.#logger.error({ listener: event.type, error: errorText(error) }, "a listener threw");
    }
  }
}
