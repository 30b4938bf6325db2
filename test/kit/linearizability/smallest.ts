/**
 * Reduces a history of one kv key that is not linearizable to a few operations that show the violation. No step can
 * make a linearizable history illegal, so the remaining operations prove a bug in the store on their own.
 *
 * Written values must be unique, and a key must have either only appends and gets, or no appends.
 */
import { checkLinearizable } from "./checker.js";
import type { Operation } from "./history.js";
import { type KvInput, type KvOutput, kvModel } from "./models.js";

type KvOperation = Operation<KvInput, KvOutput>;

/** Steps for checking one reduced history; a reduction that cannot be decided within them is dropped. */
const STEPS_MAX = 20_000;

/** Returns the operations in the order of their calls. A linearizable history is returned unchanged. */
export function smallestViolation(history: readonly KvOperation[]): readonly KvOperation[] {
  let left = shortestPrefix([...history].sort((a, b) => a.callMs - b.callMs));
  for (let size = left.length; size > 0; size = size === 1 ? 0 : size >> 1) {
    for (let before = Number.POSITIVE_INFINITY; left.length < before;) {
      before = left.length;
      for (let end = left.length; end > 0; end -= size) {
        for (const reduce of [withoutAll, weakened]) {
          const less = reduce(left, Math.max(0, end - size), Math.min(end, left.length));
          if (less !== left && isViolation(less)) left = less;
        }
      }
    }
  }
  return left;
}

function withoutAll(history: readonly KvOperation[], from: number, end: number): readonly KvOperation[] {
  let left = history;
  for (let at = end - 1; at >= from; at--) left = without(left, at) ?? left;
  return left;
}

function isViolation(history: readonly KvOperation[]): boolean {
  return checkLinearizable(kvModel, history, { stepsMax: STEPS_MAX }).verdict === "violation";
}

/** The history up to the earliest instant that still shows the violation. Later answers become unknown. */
function shortestPrefix(history: readonly KvOperation[]): readonly KvOperation[] {
  const ends = history
    .flatMap(({ output, returnMs }) => (output === undefined ? [] : [returnMs]))
    .sort((a, b) => a - b);
  const until = (endMs: number): KvOperation[] =>
    history
      .filter(({ callMs }) => callMs <= endMs)
      .map((one) => (one.returnMs <= endMs ? one : { ...one, output: undefined }))
      .filter(({ input, output }) => input.op !== "get" || output !== undefined);
  let low = 0;
  let high = ends.length - 1;
  while (low < high) {
    const middle = (low + high) >> 1;
    if (isViolation(until(ends[middle] ?? 0))) high = middle;
    else low = middle + 1;
  }
  const found = until(ends[low] ?? 0);
  return isViolation(found) ? found : history;
}

/**
 * The history without operation `at`; undefined if other operations may depend on it. If `history` is linearizable, so
 * is the result.
 */
export function without(history: readonly KvOperation[], at: number): readonly KvOperation[] | undefined {
  const gone = history[at];
  if (gone === undefined) return undefined;
  const others = history.filter((_, i) => i !== at);
  const { input } = gone;
  if (input.op === "append") return others.map((one) => withoutToken(one, input.value));
  const written = writtenBy(gone);
  if (written === undefined) return others;
  const isSeen = others.some((one) => {
    const seen = seenBy(one);
    return seen === written || (seen === ANYTHING && written !== null);
  });
  return isSeen ? undefined : others;
}

/**
 * Weakens the operations [from, end): a compare-and-set that succeeded, or may have, becomes a put, and a delete no
 * longer says whether the key existed. If `history` is linearizable, so is the result.
 */
export function weakened(history: readonly KvOperation[], from: number, end: number): readonly KvOperation[] {
  const weaker = history.map((one, i) => (i < from || i >= end ? one : saysLess(one)));
  return weaker.every((one, i) => one === history[i]) ? history : weaker;
}

function saysLess(one: KvOperation): KvOperation {
  const { input, output } = one;
  if (input.op === "cas" && !(output?.op === "cas" && !output.done)) {
    const put: KvInput = { op: "put", value: input.value };
    return { ...one, input: put, output: output === undefined ? undefined : { op: "put" } };
  }
  return output?.op === "delete" && output.found === true ? { ...one, output: { op: "delete" } } : one;
}

/** The operation as if the value had never been appended. */
function withoutToken(one: KvOperation, token: string): KvOperation {
  const { output } = one;
  if (output?.op === "append") return { ...one, output: { op: "append" } };
  if (output?.op !== "get" || output.value === null) return one;
  const value = output.value.replaceAll(token, "");
  return { ...one, output: { op: "get", value: value === "" ? null : value } };
}

/** The value of the key after the operation; undefined if the operation has no effect. */
function writtenBy({ input, output }: KvOperation): string | null | undefined {
  if (input.op === "get" || (output?.op === "cas" && !output.done)) return undefined;
  if (input.op === "delete") return output?.op === "delete" && output.found === false ? undefined : null;
  return input.value;
}

const ANYTHING = Symbol("a value");

/** The value that the key must have had for the operation to have its answer or effect. */
function seenBy({ input, output }: KvOperation): string | null | undefined | typeof ANYTHING {
  if (output?.op === "get") return output.value;
  if (output?.op === "delete") return output.found === undefined ? undefined : output.found ? ANYTHING : null;
  if (input.op !== "cas") return undefined;
  return output?.op === "cas" && !output.done ? output.actual : input.expected;
}
