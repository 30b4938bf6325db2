/** What all parts of a draft (draft.ts) have in common. A part stands for one object within the state. */
import { formatPropertyPath, isArrayIndexKey } from "../../../shared/objects/value-kinds.js";

/** What a part needs from the `Draft` to which it belongs. */
export interface DraftPartOwner {
  /** Throws if the part may not be changed now. `key` is the property that is about to change. */
  checkWrite(part: DraftPart, key?: string | symbol): void;
  /** Called when the command reads `value` from `parent`. Returns the proxy, view or copy that the command gets. */
  shown(value: unknown, parent: DraftPart, key: unknown): unknown;
  /** Called when the command puts this value into the state. */
  put(value: unknown): void;
  /** The reverse of `shown`. Returns any other value as it is. */
  originalOf(value: unknown): unknown;
}

/** One object within the state that a command works on. */
export abstract class DraftPart {
  /** The object in the state, which never changes. */
  abstract readonly original: object;
  /** What the command gets instead of the original. */
  abstract readonly standIn: object;
  /** The keys that lead to parts that may have changed. */
  touched: Set<unknown> | undefined;
  /** The parent and key through which the command first reached this part, which are those of the original. */
  readonly #parent: DraftPart | undefined;
  readonly #key: unknown;

  constructor(parent: DraftPart | undefined, key: unknown) {
    this.#parent = parent;
    this.#key = key;
  }

  /** The current content, with the command's changes. Each nested object in it may be an original or a stand-in. */
  abstract get content(): object;

  /** Records in all ancestors that this part may have changed, so that `Draft.changes` visits it. */
  touch(): void {
    const parent = this.#parent;
    if (parent === undefined) return;
    if (parent.touched === undefined) {
      parent.touched = new Set();
      parent.touch();
    }
    parent.touched.add(this.#key);
  }

  /** Returns the path of this part within the state, or the path of one of its properties, for error messages. */
  placeOf(key?: string | symbol): string {
    const path = key === undefined ? [] : [this.#stepOf(key)];
    for (let part: DraftPart = this; part.#parent !== undefined; part = part.#parent)
      path.unshift(part.#parent.#stepOf(part.#key));
    return `state${formatPropertyPath(path)}`;
  }

  #stepOf(key: unknown): unknown {
    return Array.isArray(this.original) && typeof key === "string" && isArrayIndexKey(key) ? Number(key) : key;
  }
}
