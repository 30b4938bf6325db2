/**
 * Sequential specifications for the checker: `kvModel` for one key of the app kv, and `registerModel` for the classic
 * register of numbers. States are primitive values, so that the checker can compare them.
 */
import type { Model } from "./history.js";

/** One call of the app kv on one key. */
export type KvInput =
  | { readonly op: "get" }
  | { readonly op: "put"; readonly value: string }
  | { readonly op: "delete" }
  | { readonly op: "append"; readonly value: string }
  /** `expected` null: the key must not exist. */
  | { readonly op: "cas"; readonly expected: string | null; readonly value: string };

/** The value of the key (null: none) or the result of the command. */
export type KvOutput =
  | { readonly op: "get"; readonly value: string | null }
  | { readonly op: "put" }
  /** `found`: whether the key existed, if known. */
  | { readonly op: "delete"; readonly found?: boolean }
  /** Length of the value after the append, if known. */
  | { readonly op: "append"; readonly length?: number }
  /** `actual`: the value that a refused compare-and-set found, if known. */
  | { readonly op: "cas"; readonly done: boolean; readonly actual?: string | null };

export const kvModel: Model<string | null, KvInput, KvOutput> = {
  initial: null,
  step(state, input, output) {
    if (output !== undefined && output.op !== input.op) return undefined;
    switch (input.op) {
      case "get":
        return output?.op === "get" && output.value !== state ? undefined : state;
      case "put":
        return input.value;
      case "delete":
        return output?.op === "delete" && (output.found ?? state !== null) !== (state !== null) ? undefined : null;
      case "append": {
        const after = (state ?? "") + input.value;
        const length = output?.op === "append" ? output.length : undefined;
        return length !== undefined && length !== after.length ? undefined : after;
      }
      default:
        return stepCas(state, input, output?.op === "cas" ? output : undefined);
    }
  },
  describe(input, output) {
    const answer = output === undefined ? "?" : answerText(output);
    switch (input.op) {
      case "put":
      case "append":
        return `${input.op}(${input.value}) → ${answer}`;
      case "cas":
        return `cas(${input.expected ?? "nothing"}, ${input.value}) → ${answer}`;
      default:
        return `${input.op}() → ${answer}`;
    }
  },
};

function stepCas(
  state: string | null,
  input: { readonly expected: string | null; readonly value: string },
  output: { readonly done: boolean; readonly actual?: string | null } | undefined,
): string | null | undefined {
  const fits = state === input.expected;
  if (output !== undefined && output.done !== fits) return undefined;
  if (fits) return input.value;
  return output?.actual !== undefined && output.actual !== state ? undefined : state;
}

function answerText(output: KvOutput): string {
  switch (output.op) {
    case "get":
      return output.value ?? "nothing";
    case "put":
      return "ok";
    case "delete":
      return output.found === false ? "not found" : "ok";
    case "append":
      return output.length === undefined ? "ok" : `length ${output.length}`;
    default:
      return output.done ? "ok" : `refused${output.actual === undefined ? "" : `, is ${output.actual ?? "nothing"}`}`;
  }
}

export type RegisterInput =
  | { readonly op: "read" }
  | { readonly op: "write"; readonly value: number }
  | { readonly op: "cas"; readonly expected: number; readonly value: number };

/** The number that was read; 1 or 0 for a compare-and-set that succeeded or failed; any number for a write. */
export type RegisterOutput = number;

export const registerModel: Model<number, RegisterInput, RegisterOutput> = {
  initial: 0,
  step(state, input, output) {
    if (input.op === "write") return input.value;
    if (input.op === "read") return output === undefined || output === state ? state : undefined;
    const fits = state === input.expected;
    if (output !== undefined && (output === 1) !== fits) return undefined;
    return fits ? input.value : state;
  },
  describe(input, output) {
    const asked =
      "value" in input ? `${input.op}(${"expected" in input ? `${input.expected}, ` : ""}${input.value})` : "read()";
    return `${asked} → ${output ?? "?"}`;
  },
};
