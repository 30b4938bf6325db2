/**
 * The revision of an exported object: the log index of its last change, and a checksum. The checksum is needed because
 * the same index can stand for different content in another keyspace, or after a restore or `recover`.
 */
import { hex32 } from "../codec/mix.js";
import { invalidArgument } from "../input/arguments.js";
import { describeWithoutContent } from "./order.js";
import { isPlain } from "./value.js";

/** Formats the revision of an exported object, for example "17-5d41402a". */
export function formatRevision(index: number, checksum: number): string {
  return `${index}-${hex32(checksum)}`;
}

/**
 * True if an imported record has `ifRevision`. Such a record replaces its object only if the object has that revision.
 */
export function hasIfRevision(record: unknown): boolean {
  return isPlain(record) && record["ifRevision"] !== undefined;
}

/** Throws DL_ERR_INVALID_ARGUMENT unless `revision` has the form that `formatRevision` returns. */
export function checkRevision(revision: unknown, what: string): void {
  if (typeof revision === "string" && /^\d+-[0-9a-f]{8}$/.test(revision)) return;
  throw invalidArgument(
    `ifRevision of ${what} is ${describeWithoutContent(revision)}, expected the revision of an export with revisions, such as "17-5d41402a"`,
  );
}
