/**
 * The message bus, which carries small control messages between NodeHosts and masters, delivered at most once. Messages
 * may be lost at any time (broker restart, reconnect, slow consumer), so senders repeat requests that get no answer.
 * Never used for Raft.
 *
 * The NATS bus (`nats-bus.ts`) and the simulated bus (`sim-broker.ts`) must pass the suite in `suite.ts`. The NATS bus
 * must pass it both with nats-server and with the embedded broker. Both implementations split payloads that exceed the
 * broker's limit. A message is lost if one of its parts is lost.
 */

export interface BusMessage {
  readonly subject: string;
  readonly payload: Uint8Array;
  /**
   * The reason why the sender could not be verified. Absent if this process has no certificate. Also absent if the
   * message has a valid signature and is neither repeated nor older than an earlier message.
   */
  readonly unverified?: string;
  /** Answers a `request`. Absent for published messages. Works only once, and never throws. */
  readonly respond?: (payload: Uint8Array) => void;
}

export interface BusSubscription {
  close(): void;
}

/**
 * State of the connection to the broker. `lost` counts messages that are known to be dropped (slow consumer,
 * disconnect).
 */
export interface BusStatus {
  /** True if the bus can receive: it has a connection, and has lost no subscription. */
  readonly connected: boolean;
  /** The subject of a subscription that the broker refuses on an open connection. The bus can still send meanwhile. */
  readonly lostSubscription?: string;
  /** Number of successful connects, including the first one. */
  readonly connects: number;
  readonly lost: number;
}

/** The timeout and the abort signal of `Bus.request` and `Bus.ready`. */
export interface RequestOptions {
  readonly timeoutMs: number;
  readonly signal?: AbortSignal;
}

/** Whether a process accepts control messages without a valid signature, or requires one. */
export type ControlSignatures = "accept" | "require";

/** The message bus (NATS) for control messages between hosts and masters. It delivers each message at most once. */
export interface Bus {
  /** Returns the current state. A bus without connection keeps trying to connect, with a random delay. */
  status(): BusStatus;
  /** Calls `listener` when `connected` changes and when messages are lost, until the returned function is called. */
  onStatus(listener: (status: BusStatus) => void): () => void;
  /**
   * Sends one message without confirmation. Throws DL_ERR_BUS_LOST if the bus has no connection. Messages are not
   * buffered for a reconnect, because late messages are worse than lost ones.
   */
  publish(subject: string, payload: Uint8Array): void;
  /**
   * Subscribes to `subject`, which may contain the wildcard `*`, and `>` as its last token. The subscription survives
   * reconnects, and is renewed if the broker ends it. `handler` must not throw.
   */
  subscribe(subject: string, handler: (message: BusMessage) => void): BusSubscription;
  /**
   * Publishes a message and resolves to the first answer. Rejects with DL_ERR_TIMEOUT, DL_ERR_CANCELED,
   * DL_ERR_UNREACHABLE (no subscribers), DL_ERR_BUS_LOST or DL_ERR_CLOSED.
   */
  request(subject: string, payload: Uint8Array, options: RequestOptions): Promise<Uint8Array>;
  /** Resolves when the bus has a connection. Rejects with DL_ERR_TIMEOUT or DL_ERR_CLOSED. */
  ready(options: RequestOptions): Promise<void>;
  /**
   * Starts switching to the next server that answers, and stays connected meanwhile. Open requests reject with
   * DL_ERR_BUS_LOST at the switch. Returns false if there is no connection, if there is no other server, or if a move
   * is already in progress.
   */
  move?(): boolean;
  /** Closes the bus. Idempotent. Open requests reject with DL_ERR_CLOSED. */
  close(): Promise<void>;
}
