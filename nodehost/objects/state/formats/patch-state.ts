/**
 * Applies the changes of state-changes.ts directly to an encoded state, so that a follower neither decodes nor encodes
 * a cold object (one whose decoded state is not cached). Patching handles only changes that replace existing fields and
 * elements. Of a Map or Set that changes, it decodes only that value.
 *
 * Invariant: the result equals the encoding of what `readChanges` returns, byte for byte. Each replica chooses between
 * patching and `readChanges` by the content of its own cache, so any difference would make replicas diverge.
 */
import { EXACT_ENCODING, ValueReader, ValueTag, ValueWriter } from "../../../../shared/objects/value.js";
import { latin1Of } from "../../table/port.js";
import { Op, readPartChanges } from "./state-changes.js";
import { bytesOfState, type EncodedState } from "./stored-object.js";

/**
 * Patching takes one pass over the encoded state for each command of an outcome. For more commands than this, decoding
 * the state once is cheaper.
 */
const PASSES_MAX = 4;
/** Most changes lengthen a state by less than this, so that its buffer need not grow. */
const SPARE_BYTES = 32;

/**
 * Reads `changes` up to the offset `end`, applies them to an encoded state, and returns the new encoding in the same
 * form. If the changes cannot be applied, returns undefined and rewinds `changes`.
 */
export function patchState(encoded: EncodedState, changes: ValueReader, end: number): EncodedState | undefined {
  const start = changes.offset;
  let state: Uint8Array | undefined = bytesOfState(encoded);
  for (let passes = 0; state !== undefined && changes.offset < end; passes++)
    state = passes < PASSES_MAX ? new Patch(state, changes).apply() : undefined;
  if (state === undefined) changes.seek(start);
  return state !== undefined && typeof encoded === "string" ? latin1Of(state) : state;
}

/** Applies the changes of one command in a single pass over an encoded state. */
class Patch {
  readonly #encoded: Uint8Array;
  readonly #old: ValueReader;
  readonly #changes: ValueReader;
  /** The new encoding so far. It covers the old encoding up to the offset `#copied`. */
  readonly #result: ValueWriter;
  #copied = 0;

  constructor(encoded: Uint8Array, changes: ValueReader) {
    this.#encoded = encoded;
    this.#old = new ValueReader(encoded);
    this.#result = new ValueWriter(undefined, encoded.length + SPARE_BYTES).begin("state", EXACT_ENCODING);
    this.#changes = changes;
  }

  apply(): Uint8Array | undefined {
    if (!this.#patchContainer()) return undefined;
    return this.#result.rawRange(this.#encoded, this.#copied, this.#encoded.length).finish();
  }

  /** Patches an object or array, and returns false if it cannot. Leaves `#old` somewhere inside that container. */
  #patchContainer(): boolean {
    const [old, changes] = [this.#old, this.#changes];
    const tag = old.u8();
    const hasKeys = tag === ValueTag.Object || tag === ValueTag.Dictionary;
    if (!hasKeys && tag !== ValueTag.Array) return false;
    const count = old.varint();
    let next = 0;
    for (let op = changes.u8(); op !== Op.End; op = changes.u8()) {
      if (op !== Op.Set && op !== Op.Into) return false;
      const position = changes.varint();
      if (position < next || position >= count) return false;
      this.#skipToValue(position - next, hasKeys);
      if (!this.#patchValue(op)) return false;
      next = position + 1;
    }
    return true;
  }

  /** Patches one value, and returns false if it cannot. Leaves `#old` just after that value. */
  #patchValue(op: number): boolean {
    const start = this.#old.offset;
    const tag = this.#encoded[start];
    let value: unknown;
    if (op === Op.Set) {
      this.#skipValue();
      value = this.#changes.value();
    } else if (tag === ValueTag.Map || tag === ValueTag.Set) value = readPartChanges(this.#old.value(), this.#changes);
    else {
      if (!this.#patchContainer()) return false;
      this.#old.seek(start);
      this.#skipValue();
      return true;
    }
    // Decode a new value and encode it again, instead of copying its bytes. The result must match, byte for byte, what a
    // replica gets by decoding the state, and a copy may not: a decoded object lists its integer keys in ascending
    // order, but a `Proxy` within the original value may have listed them in another order.
    this.#result.rawRange(this.#encoded, this.#copied, start).value(value);
    this.#copied = this.#old.offset;
    return true;
  }

  #skipToValue(partsBefore: number, hasKeys: boolean): void {
    for (let left = partsBefore; left >= 0; left--) {
      if (hasKeys) this.#old.skipBlob();
      if (left > 0) this.#skipValue();
    }
  }

  #skipValue(): void {
    if (this.#encoded[this.#old.offset] === ValueTag.Hole) this.#old.u8();
    else this.#old.skipValue();
  }
}
