/**
 * Counts the objects of each type by the version that last wrote them, from feature level 4 on. Code refuses an object
 * that a newer version has written, so these counts tell older code immediately how many objects it must refuse.
 * Version 1 is not counted, because no code is older than that.
 *
 * Objects from before level 4 are added to the counts by a "recount", which goes through a type's objects in key order.
 *
 * The counts are part of the replicated state. Each line below shows a prefix in the table of rows (shard-data.ts), and
 * then the key → value of its rows:
 *
 *   versions  type, " ", version → the number of objects, in decimal digits
 *   census    type → the first object key that the recount has not counted yet
 *
 * Invariant: while a type is being recounted, its counts cover exactly the objects before its `census` key. Otherwise
 * they cover all its objects.
 */
import { rangeWithPrefix, successorKey } from "../../../../shared/objects/order.js";
import { decodeValue, encodeValue } from "../../../../shared/objects/value.js";
import type { Table } from "../../table/port.js";
import { bytesOfRow, latin1Of, type StoredObject } from "../formats/stored-object.js";

const VERSIONS = "versions";
/** The stored prefix of the rows that hold the progress of a recount. */
const RECOUNT = "census";
/**
 * Limits how many objects are counted for each log entry of a recount. All replicas must apply an entry alike, so these
 * limits must never change.
 */
const COUNTED = { objects: 512, bytes: 1024 * 1024 };

/** A shard's replicated counts of its objects, by type and by the version that last wrote them. */
export class VersionCounts {
  readonly #objects: Table<StoredObject>;
  readonly #rows: Table<string>;
  /**
   * The decoded rows under the prefix `census`: for each type that is being recounted, the first key not counted yet.
   */
  readonly #uncounted = new Map<string, string>();

  constructor(objects: Table<StoredObject>, rows: Table<string>) {
    this.#objects = objects;
    this.#rows = rows;
    for (const type of rows.keys(RECOUNT, {}, Number.POSITIVE_INFINITY)) {
      this.#uncounted.set(type, String(decodeValue(bytesOfRow(rows.get(RECOUNT, type) ?? ""))));
    }
  }

  /** The types whose recount is not done. */
  get uncounted(): readonly string[] {
    return [...this.#uncounted.keys()];
  }

  /** The number of objects of this type that were last written by a version above `version`. */
  above(type: string, version: number): number {
    const prefix = `${type} `;
    const names = this.#rows.keys(VERSIONS, rangeWithPrefix(prefix), Number.POSITIVE_INFINITY);
    const newer = names.filter((name) => Number(name.slice(prefix.length)) > version);
    return newer.reduce((sum, name) => sum + Number(this.#rows.get(VERSIONS, name)), 0);
  }

  /** Updates the counts when an object changes its version. Version 0 stands for an object that does not exist. */
  move({ type, key }: StoredObject, from: number, to: number): void {
    const first = this.#uncounted.get(type);
    if (first !== undefined && key >= first) return;
    this.#add(type, from, -1);
    this.#add(type, to, 1);
  }

  beginRecount(type: string): void {
    this.#setUncounted(type, "");
  }

  /** Counts the next page of objects in the recount of this type, regardless of when the objects were written. */
  count(type: string): void {
    const from = this.#uncounted.get(type);
    if (from === undefined) return;
    const keys = this.#objects.keys(type, { from }, COUNTED.objects);
    let bytes = 0;
    for (const [at, key] of keys.entries()) {
      const { version = 0, size = 0 } = this.#objects.get(type, key) ?? {};
      this.#add(type, version, 1);
      bytes += size;
      if (bytes < COUNTED.bytes && at + 1 < COUNTED.objects) continue;
      this.#setUncounted(type, successorKey(key));
      return;
    }
    this.#uncounted.delete(type);
    this.#rows.delete(RECOUNT, type);
  }

  #setUncounted(type: string, key: string): void {
    this.#uncounted.set(type, key);
    this.#rows.set(RECOUNT, type, latin1Of(encodeValue(key, RECOUNT)));
  }

  #add(type: string, version: number, more: number): void {
    if (version <= 1) return;
    const name = `${type} ${version}`;
    const count = Number(this.#rows.get(VERSIONS, name) ?? 0) + more;
    if (count === 0) this.#rows.delete(VERSIONS, name);
    else this.#rows.set(VERSIONS, name, String(count));
  }
}
