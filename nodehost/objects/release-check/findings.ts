/**
 * The result of a rehearsal, which checks stored data against a new release (release-check.ts). The result's size is
 * bounded, however many items fail.
 */

import type { RowKey } from "../../../shared/objects/order.js";
import { truncateText } from "../../../shared/text/thrown.js";

const FINDINGS_MAX = 100;
const EXAMPLES_MAX = 3;
const TEXT_CHARS_MAX = 500;

/** The kinds of stored items that a rehearsal (release-check.ts) checks against a new release. */
export type StoredItemKind = "object" | "row" | "alarm" | "timer" | "message" | "reply" | "effect" | "result";

/**
 * Why a stored item has a problem:
 * - `missing`: the application's module lacks the name that the item refers to.
 * - `renamed`: the module also has a new name, so hosts would refuse calls to that name.
 * - `moved`: `initial` has a new field in the place of a stored one, and no `migrate` converts it.
 * - `newer`: a newer version has stored the item.
 * - `hangs`: a function did not return.
 * - `unfilled`: the backup is too old to tell whether a field of `initial` is new.
 * - `unstable`: `migrate` makes up a value, so reads will store the item.
 * - `repeated`, `drops`, `unconverted`: mistakes that no host would detect (see data-checker.ts).
 */
export type StoredItemProblemCause =
  | "missing"
  | "renamed"
  | "moved"
  | "newer"
  | "unfilled"
  | "migrate"
  | "index"
  | "arguments"
  | "hangs"
  | "unstable"
  | "repeated"
  | "drops"
  | "unconverted";

/** Identifies one stored item. */
export interface StoredItemRef {
  readonly kind: StoredItemKind;
  readonly type: string;
  /** The name of the index, collection, command or effect. It is "" for the object itself, and for an alarm. */
  readonly name: string;
  /** The key of its object. */
  readonly key: string;
  /** The key of a row, the name of a timer, or the id of an effect. */
  readonly item?: RowKey;
}

/**
 * One failure or warning for one stored item. It is found by a rehearsal, which checks stored data against a new
 * release.
 */
export interface StoredItemProblem {
  readonly cause: StoredItemProblemCause;
  /** Set if the problem may be harmless. */
  readonly isWarning?: true;
  readonly error: string;
  /** The application's stack frame that threw. */
  readonly at?: string;
}

/** The problems that have the same kind, type, name and cause. */
export interface StoredDataFinding extends Pick<StoredItemRef, "kind" | "type" | "name"> {
  readonly severity: "failure" | "warning";
  readonly cause: StoredItemProblemCause;
  count: number;
  readonly examples: (Pick<StoredItemRef, "key" | "item"> & Pick<StoredItemProblem, "error" | "at">)[];
}

/**
 * Collects a rehearsal's problems in a bounded number of groups. A rehearsal checks stored data against a new release.
 */
export class StoredDataFindings {
  readonly #findings = new Map<string, StoredDataFinding>();
  failures = 0;
  warnings = 0;
  /** The number of problems that are not listed, because the limit of findings was reached. */
  unlisted = 0;

  add({ kind, type, name, key, item }: StoredItemRef, { cause, isWarning, error, at }: StoredItemProblem): void {
    if (isWarning) this.warnings += 1;
    else this.failures += 1;
    const id = JSON.stringify([type, kind, name, cause]);
    let finding = this.#findings.get(id);
    if (finding === undefined) {
      // A function that hangs ends the rehearsal, so it must be listed even beyond the limit.
      if (this.#findings.size >= FINDINGS_MAX && cause !== "hangs") {
        this.unlisted += 1;
        return;
      }
      finding = { severity: isWarning ? "warning" : "failure", kind, type, name, cause, count: 0, examples: [] };
      this.#findings.set(id, finding);
    }
    finding.count += 1;
    if (finding.examples.length === EXAMPLES_MAX) return;
    const place = { key, ...(item !== undefined && { item }) };
    finding.examples.push({
      ...place,
      error: truncateText(error, TEXT_CHARS_MAX),
      ...(at && { at: truncateText(at, TEXT_CHARS_MAX) }),
    });
  }

  /** Returns the findings with failures before warnings, each sorted by type, kind and name. */
  list(): readonly StoredDataFinding[] {
    const ordered = [...this.#findings].map(([id, finding]) => ({ order: finding.severity + id, finding }));
    return ordered.sort((a, b) => (a.order < b.order ? -1 : 1)).map(({ finding }) => finding);
  }
}
