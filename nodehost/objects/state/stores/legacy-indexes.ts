/**
 * The indexes of a shard at feature level 3, which exist only to replay and read old data. Each type has one row under
 * the prefix `indexes`, and all its indexes are declared and built together.
 *
 * If an outcome names indexes that differ from the stored ones, the build of all indexes of its type restarts. If an
 * outcome's version is older than the version of the indexes, the outcome does not fit, and is not applied.
 */
import { encodeSortableNumber } from "../../../../shared/objects/order.js";
import { decodeValue, encodeValue } from "../../../../shared/objects/value.js";
import type { IndexDeclaration, LegacyIndexBuildPage } from "../formats/data-changes.js";
import { bytesOfRow, latin1Of, type StoredObject } from "../formats/stored-object.js";
import { type IndexSets, type IndexSetsDeps, indexKeyPrefix, type StoredIndex } from "./index-sets.js";

const PREFIX = "indexes";

/** The indexes of one type. */
interface LegacyIndexState extends IndexDeclaration {
  readonly id: number;
  /** The object key at which the index build continues; undefined once the build is done. */
  readonly next: string | undefined;
  /** The number of objects that the index build has processed. */
  readonly filled: number;
  /**
   * The number of objects that the build has left out, for example because an index function or `migrate` threw or an
   * index value was invalid.
   */
  readonly failed: number;
  /** The error of the first object that the index build has left out. */
  readonly error: string;
}

/** The indexes of all object types in a shard at feature level 3. Empty at every other level. */
export class LegacyIndexes {
  readonly all = new Map<string, LegacyIndexState>();
  readonly #owner: IndexSetsDeps;
  readonly #onDeclared: (type: string, version: number) => void;

  constructor(owner: IndexSetsDeps, onDeclared: (type: string, version: number) => void) {
    this.#owner = owner;
    this.#onDeclared = onDeclared;
    for (const type of owner.rows.keys(PREFIX, {}, Number.POSITIVE_INFINITY))
      this.all.set(type, decodeValue(bytesOfRow(owner.rows.get(PREFIX, type) ?? "")) as LegacyIndexState);
  }

  /** Returns the indexes of a type in the form of later levels. */
  of(type: string): StoredIndex[] | undefined {
    const state = this.all.get(type);
    if (state === undefined) return undefined;
    const { id, version, next, filled, failed } = state;
    const progress = { next, isReady: next === undefined, filled, failed };
    return state.names.map((name, at) => {
      return { name, version, isPlain: true, start: indexKeyPrefix(id, at), checksum: 0, ...progress };
    });
  }

  moveTo(sets: IndexSets): void {
    for (const [type, { version }] of [...this.all].sort(([a], [b]) => (a < b ? -1 : 1))) {
      sets.adopt(type, { version, indexes: this.of(type) ?? [] });
      this.#delete(type);
    }
  }

  /** Applies one page of a build. An object that has changed since the page was read is already indexed. */
  fill({ type, id, from, next, objects, ...declaration }: LegacyIndexBuildPage): void {
    if (id === 0) this.declare(type, declaration);
    const state = this.all.get(type);
    if (state?.id !== id || state.next !== from) return;
    let { failed, error } = state;
    for (const object of objects) {
      const stored = this.#owner.objects.get(type, object.key);
      if (stored?.revision !== object.revision) continue;
      if (object.error !== "") failed += 1;
      if (object.error !== "" && error === "") error = `${JSON.stringify(object.key)}: ${object.error}`;
      this.#owner.setEntries(stored, this.index(stored, stored.refs?.entries ?? [], object.values));
    }
    this.#store(type, { ...state, next: next || undefined, filled: state.filled + objects.length, failed, error });
  }

  /** Updates an object's index entries, and returns the new entries that replace `old`. */
  index({ type, key }: StoredObject, old: readonly string[], values: readonly string[]): readonly string[] {
    const { rows } = this.#owner;
    const state = this.all.get(type);
    const entries = values.flatMap((value, at) => (value === "" || !state ? [] : indexKeyPrefix(state.id, at) + value));
    for (const entry of old) if (!entries.includes(entry)) rows.delete("entries", entry + key);
    for (const entry of entries) if (!old.includes(entry)) rows.set("entries", entry + key, "");
    return entries;
  }

  declare(type: string, declaration: IndexDeclaration): void {
    const old = this.all.get(type);
    if (!supersedes(declaration, old)) return;
    const { version, names } = declaration;
    if (old !== undefined) this.#owner.discard(encodeSortableNumber(old.id));
    if (names.length === 0) {
      this.#delete(type);
      return;
    }
    const next = this.#owner.objects.keys(type, {}, 1).length === 0 ? undefined : "";
    this.#store(type, { id: this.#owner.newId(), version, names, next, filled: 0, failed: 0, error: "" });
    this.#onDeclared(type, version);
    this.#owner.onMaintenanceDue();
  }

  #store(type: string, state: LegacyIndexState): void {
    this.all.set(type, state);
    this.#owner.rows.set(PREFIX, type, latin1Of(encodeValue(state, PREFIX)));
  }

  #delete(type: string): void {
    this.all.delete(type);
    this.#owner.rows.delete(PREFIX, type);
  }
}

/** True if a shard whose stored indexes are `old` must switch to the given declaration. */
function supersedes({ version, names }: IndexDeclaration, old: IndexDeclaration | undefined): boolean {
  if (old === undefined) return names.length > 0;
  if (version !== old.version) return version > old.version;
  return names.length !== old.names.length || names.some((name, at) => name !== old.names[at]);
}
