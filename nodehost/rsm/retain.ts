/** Makes the state machine of a split's child drop the keys of its sibling. */
import { hashKeyBytesToSlot, hashKeyToSlot } from "../../shared/codec/slots.js";
import { errorText, OpError } from "../../shared/errors.js";
import { formatForMessage } from "../../shared/input/arguments.js";
import type { StepScheduler } from "../../shared/scheduling/sliced.js";
import { isDiskFullError } from "./disk-full.js";
import type { InheritedSlots } from "./split.js";
import type { KeyFilter, StateMachine } from "./state-machine.js";

/** The filter that `retain` gets, with two properties for the built-in state machines. */
export interface SlotFilter extends KeyFilter {
  /** A function cannot be sent to a worker thread, so the proxy sends these instead. */
  readonly slots: InheritedSlots;
  /** Yields to the event loop once the time slice is used up. */
  readonly nextStep: StepScheduler | undefined;
}

/**
 * Calls `retain`. Rejects with DL_ERR_INVALID_OPERATION, which aborts the split, if the method is missing or throws. It also
 * does so for a key outside of the parent's slots. Such a key was routed by another key, and neither child would keep it.
 */
export async function retainSlots(
  machine: Pick<StateMachine, "retain">,
  slots: InheritedSlots,
  signal: AbortSignal,
  nextStep?: StepScheduler,
): Promise<void> {
  const { own, parent } = slots;
  let refusal: OpError | undefined;
  const keeps: KeyFilter = (key) => {
    const slot = typeof key === "string" ? hashKeyToSlot(key) : hashKeyBytesToSlot(key, 0, key.length);
    if (parent.firstSlot <= slot && slot <= parent.lastSlot) return own.firstSlot <= slot && slot <= own.lastSlot;
    const shown = formatForMessage(typeof key === "string" ? key : new TextDecoder().decode(key));
    refusal ??= refuse(
      `the shard has the key ${shown}, which belongs to another shard: route each call by the key that it stores`,
    );
    throw refusal;
  };
  if (machine.retain === undefined) throw refuse("the state machine has no method retain on this host");
  try {
    await machine.retain(Object.assign(keeps, { slots, nextStep }), signal);
  } catch (error) {
    // An OpError may say that a worker thread has refused, or that the data is damaged.
    if (error instanceof OpError || signal.aborted || (await isDiskFullError(error))) throw error;
    refusal ??= refuse(`retain threw: ${errorText(error)}`, error);
  }
  // The method may have caught the error of `keeps`, or returned at the abort.
  if (refusal !== undefined) throw refusal;
  signal.throwIfAborted();
}

function refuse(what: string, cause?: unknown): OpError {
  return new OpError("DL_ERR_INVALID_OPERATION", what, { cause });
}
