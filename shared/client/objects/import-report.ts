/** Collects the result for each object of an import, and names the objects that were skipped. */
import { type ImportPageResult, ImportRecordResult } from "../../objects/imports.js";
import type { EncodedRecord } from "../../objects/operations.js";
import { hasIfRevision } from "../../objects/revision.js";
import type { ObjectName } from "./import-hold.js";
import { formatObjectName } from "./record-kinds.js";

/** The maximum number of objects that the warning about skipped objects names. */
const NAMES_MAX = 20;

/**
 * Counts the objects that an import has written. Also collects the objects that were skipped, and the replaced objects
 * that have lost unfinished effects or awaited replies (`droppedWork`).
 */
export class ImportReport {
  imported = 0;
  readonly conflicts: ObjectName[] = [];
  readonly droppedWork: ObjectName[] = [];
  readonly #onSkipped: ((object: ObjectName) => void) | undefined;
  /** The number of skipped objects for the warning. It stays 0 if `onSkipped` is set. */
  #skipped = 0;
  /** The names of the first `NAMES_MAX` skipped objects. It stays empty if `onSkipped` is set. */
  readonly #names: string[] = [];

  constructor(onSkipped: ((object: ObjectName) => void) | undefined) {
    this.#onSkipped = onSkipped;
  }

  /** Records the result of one page, and returns how many of the page's objects were written. */
  addPage(records: readonly EncodedRecord[], result: ImportPageResult): number {
    const written = result.filter((own) => own !== ImportRecordResult.Skipped).length;
    this.imported += written;
    for (const [at, record] of records.entries()) {
      const own = result[at];
      if (own === ImportRecordResult.Skipped) this.addSkipped(record);
      else if (own === ImportRecordResult.DroppedWork) this.droppedWork.push({ type: record.type, key: record.key });
    }
    return written;
  }

  addSkipped(record: EncodedRecord): void {
    const object = { type: record.type, key: record.key };
    if (hasIfRevision(record)) this.conflicts.push(object);
    else if (this.#onSkipped !== undefined) this.#onSkipped(object);
    else if (++this.#skipped <= NAMES_MAX) this.#names.push(formatObjectName(object));
  }

  *warnings(): Iterable<string> {
    const more = this.#skipped > NAMES_MAX ? ", and more: the option onSkipped gets all names" : "";
    if (this.#skipped > 0)
      yield `the import skipped ${this.#skipped} existing objects: ${this.#names.join(", ")}${more}`;
  }
}
