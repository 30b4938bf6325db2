/**
 * The thresholds of load shedding on which hosts, Node clients and browser clients must agree. Each is a multiple of the
 * timeout of the call in question. Thresholds that only one queue uses are defined beside that queue.
 */
export const OVERLOAD_THRESHOLDS = {
  /**
   * A queue that is not overloaded trusts its estimate of a new call's wait only after earlier calls have actually
   * waited this long. For example, with a timeout of 10 s, the estimate rejects no call until a call has waited 8 s.
   *
   * The estimate alone is not enough: it extrapolates from the earlier calls, so it would reject a burst of cheap calls
   * that arrives behind expensive calls.
   */
  waited: 0.8,
  /**
   * A host treats a shard as overloaded for this long after its last rejection. A mild overload needs that long to fill
   * the queue again.
   */
  hostPeriod: 1.5,
  /** A client's queue is overloaded for this long after its last rejection. */
  clientPeriod: 0.5,
  /** While a host's queue is overloaded, it accepts a call only if the expected wait is at most this long. */
  hostWait: 0.4,
  /**
   * Like `hostWait`, for a client's queue: for example, 1 s for a timeout of 10 s.
   *
   * The limit is a fraction so that callers can wait longer by raising their timeout. With a fixed time instead, a
   * large pool of callers that retry would keep the queue overloaded forever, however long their timeout.
   */
  clientWait: 0.1,
} as const;

/**
 * Marks the environment of a host or a client whose admission control always says yes. Memory limits still apply. Only
 * the simulator sets this mark, for the reference run with which it compares admission control.
 */
export const ADMITS_ALL = Symbol("admitsAll");
