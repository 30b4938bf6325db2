/** One Date or Uint8Array within a draft (draft.ts). The command gets a copy, because a proxy is not a valid one. */
import { isBytes } from "../../../shared/kinds.js";
import { copyValue } from "../../../shared/objects/value.js";
import { epochMsOfDate } from "../../../shared/objects/value-kinds.js";
import { DraftPart } from "./draft-part.js";

/** The copy of a Date or Uint8Array. Nothing reports a change of it, so the draft compares it with its original. */
export class CopiedLeaf extends DraftPart {
  readonly original: Date | Uint8Array;
  readonly standIn: Date | Uint8Array;

  constructor(original: Date | Uint8Array, parent: DraftPart, key: unknown) {
    super(parent, key);
    this.original = original;
    this.standIn = isBytes(original) && !Buffer.isBuffer(original) ? new Uint8Array(original) : copyValue(original);
  }

  get content(): object {
    return this.standIn;
  }

  hasChanged(): boolean {
    const { original, standIn } = this;
    if (isBytes(original)) return Buffer.compare(original, standIn as Uint8Array) !== 0;
    return epochMsOfDate(original) !== epochMsOfDate(standIn as Date);
  }
}
