/** Computes the revision that an export gives an object. An import compares `ifRevision` with this revision. */
import { crc32 } from "node:zlib";
import { formatRevision } from "../../../shared/objects/revision.js";
import { EXACT_ENCODING, encodeWith } from "../../../shared/objects/value.js";
import { countTimers } from "../state/apply-import.js";
import type { StoredObject } from "../state/formats/stored-object.js";
import type { BaseObjectMachine } from "../state/machine.js";
import { readTimerPage } from "./timer-transfer.js";

/**
 * Returns an object's revision for an export: the log index of its last change, and a checksum. The checksum covers:
 * - The shard's lineage.
 * - The object's content. The lineage alone is not enough, because two keyspaces, or two restores of one backup, can
 *   have the same lineage.
 * - The alarm and timers, because firing them does not necessarily change the object's log index.
 */
export function exportedRevisionOf(
  machine: BaseObjectMachine,
  lineage: number,
  stored: StoredObject,
  state = encodeWith(stored.state, "state", EXACT_ENCODING),
): string {
  const collections = stored.refs?.collections.map(({ name, size, last }) => [name, size, last]);
  const page = readTimerPage(machine, stored, {});
  const timers: (string | number)[] = page.timers.map(({ name }) => name);
  if (page.hasMore) timers.push(countTimers(machine, stored));
  const hasAlarm = machine.tasks.alarmOf(stored.type, stored.key) !== undefined;
  const parts = JSON.stringify([lineage, stored.version, collections ?? [], timers, hasAlarm]);
  return formatRevision(stored.revision, crc32(parts, crc32(state)));
}
