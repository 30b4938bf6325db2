/**
 * The format of client histories for the linearizability checker.
 *
 * All times are from one monotonic clock, and intervals are closed: an operation that returned at the instant when
 * another one was called is concurrent with it. Leave out operations that certainly had no effect, and reads without an
 * answer.
 */

/** `I` and `O` are the input and output types of the model. */
export interface Operation<I, O> {
  /** The client. A process has one operation at a time, and continues under a new number after an unknown outcome. */
  readonly process: number;
  /** Operations on different keys are independent, so each key is checked separately. */
  readonly key: string;
  readonly input: I;
  /** Undefined: the outcome is unknown. The operation may take effect at any time after the call, or never. */
  readonly output: O | undefined;
  readonly callMs: number;
  /** Ignored when the outcome is unknown. */
  readonly returnMs: number;
}

/** The sequential specification of one key. It must be pure, because the checker calls it in any order. */
export interface Model<S extends string | number | null, I, O> {
  readonly initial: S;
  /**
   * Returns the next state; undefined if `output` is not a possible answer to `input` in `state`. An undefined `output`
   * is always possible.
   */
  step(state: S, input: I, output: O | undefined): S | undefined;
  /** The operation as readable text. */
  describe(input: I, output: O | undefined): string;
}

/** Throws if the history is malformed, which is a bug in the test, not in the tested code. */
export function checkHistory<I, O>(history: readonly Operation<I, O>[]): void {
  const last = new Map<number, Operation<I, O>>();
  for (const op of [...history].sort((a, b) => a.callMs - b.callMs)) {
    const { process, callMs, returnMs, output } = op;
    if (!Number.isFinite(callMs)) throw new RangeError(`process ${process}: called at ${callMs}`);
    if (output !== undefined && !(returnMs >= callMs)) {
      throw new RangeError(`process ${process}: called at ${callMs}, returned at ${returnMs}`);
    }
    const before = last.get(process);
    if (before !== undefined && (before.output === undefined || before.returnMs > callMs)) {
      throw new RangeError(`process ${process}: called at ${callMs} before its call at ${before.callMs} had ended`);
    }
    last.set(process, op);
  }
}
