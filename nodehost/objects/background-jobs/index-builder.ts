/**
 * Creates the log entries that make a shard's indexes match the definitions in its runner's code. These entries declare
 * the indexes, or carry the index values for one page of objects.
 *
 * An object is left out of an index if the index function or `migrate` has failed for it, or if a newer version has
 * written it. A runner with another `RunnerElection.code` than the last one starts a scan (state/stores/index-sets.ts),
 * which also visits these objects. An object with a made-up value is stored before it is indexed.
 */

import { errorDetailOf, hasErrorCode } from "../../../shared/errors.js";
import type { ObjectDefinition } from "../../../shared/objects/define.js";
import { successorKey } from "../../../shared/objects/order.js";
import { objectTooNewReason } from "../admission/gate.js";
import type { AppInvoker } from "../commands/app-invoker.js";
import type { MadeUpStore } from "../commands/made-up-store.js";
import { commitEntry, INTERNAL_REQUEST_OPTIONS, type ReplicaPort } from "../ports/replica-port.js";
import { indexDeclarationOf } from "../releases/declarations.js";
import {
  encodeIndexBuildEntry,
  encodeIndexDeclareEntry,
  INDEX_FAILURE_MARKER,
  type IndexBuildPage,
  isIndexFailure,
} from "../state/formats/data-changes.js";
import type { StoredObject } from "../state/formats/stored-object.js";
import { type IndexSet, matchesIndexDeclaration, type StoredIndex } from "../state/stores/index-sets.js";
import type { IndexComparer } from "./index-comparer.js";

/** A page of an index build ends when it reaches any of these limits. */
const PAGE = { objects: 512, chars: 64 * 1024, ms: 5 };

/** One step of an index build. It resolves when its log entries are applied. */
export type IndexBuildStep = () => Promise<unknown>;

/** Creates the log entries that declare and build a shard's indexes, one step at a time. */
export class IndexBuilder {
  readonly #replica: ReplicaPort;
  readonly #application: AppInvoker;
  readonly #comparer: IndexComparer;
  readonly #madeUp: MadeUpStore;
  /** The objects of the current page that have been stored in vain, for example because one would be too large. */
  #unstorable: { readonly keys: ReadonlySet<string>; readonly reason: string } | undefined;

  constructor(replica: ReplicaPort, application: AppInvoker, comparer: IndexComparer, madeUp: MadeUpStore) {
    this.#replica = replica;
    this.#application = application;
    this.#comparer = comparer;
    this.#madeUp = madeUp;
  }

  /**
   * Returns the next step, or undefined if nothing is left to do. With `isFull` (a full disk), it builds no index
   * values, and returns only index declarations.
   */
  next(isFull: boolean): IndexBuildStep | undefined {
    const definitions = [...this.#replica.machine.definitions.values()];
    const first = (step: (definition: ObjectDefinition) => IndexBuildStep | undefined) =>
      definitions.values().map(step).find(Boolean);
    return first((one) => this.#declare(one)) ?? (isFull ? undefined : first((one) => this.#scan(one)));
  }

  /** Starts a scan if the shard has other indexes, or values that other code may have computed. */
  #declare(definition: ObjectDefinition): IndexBuildStep | undefined {
    const declaration = indexDeclarationOf(definition);
    const set = this.#setOf(definition);
    if (matchesIndexDeclaration(declaration, set) && (set === undefined || set.code === this.#comparer.code))
      return undefined;
    const { code } = this.#comparer;
    const entry = encodeIndexDeclareEntry({ type: definition.name, ...declaration, code, checksums: [] });
    return () => commitEntry(this.#replica, entry);
  }

  /** Compares the next page of objects. It covers all indexes whose scan has progressed to the same object key. */
  #scan(definition: ObjectDefinition): IndexBuildStep | undefined {
    const { name: type } = definition;
    const { indexes = [], scan: number = 0 } = this.#setOf(definition) ?? {};
    const from = indexes.find(({ next }) => next !== undefined)?.next;
    if (from === undefined) return undefined;
    const due = indexes.filter(({ next }) => next === from);
    const keys = this.#replica.machine.data.tables.objects.keys(type, { from }, PAGE.objects);
    const unstored: string[] = [];
    const unstorable = this.#unstorable;
    const { objects, next, seen } = this.#page(definition, keys, (stored) => {
      const { value, isMadeUp } = this.#application.unstored.collect(() => this.#correctionOf(definition, stored, due));
      if (!isMadeUp) return value;
      if (unstorable?.keys.has(stored.key)) return due.map(() => INDEX_FAILURE_MARKER + unstorable.reason);
      unstored.push(stored.key);
      return undefined;
    });
    if (unstored.length > 0) return () => this.#store(type, unstored);
    this.#unstorable = undefined;
    const page = { type, starts: due.map(({ start }) => start), step: { from, next }, objects, scan: { number, seen } };
    return () => commitEntry(this.#replica, encodeIndexBuildEntry(page));
  }

  async #store(type: string, keys: readonly string[]): Promise<void> {
    try {
      await this.#madeUp.store(
        keys.map((key) => ({ type, key })),
        INTERNAL_REQUEST_OPTIONS,
      );
    } catch (error) {
      if (!hasErrorCode(error, "DL_ERR_COMMAND_FAILED")) throw error;
      this.#unstorable = { keys: new Set([...(this.#unstorable?.keys ?? []), ...keys]), reason: errorDetailOf(error) };
    }
  }

  /** Computes failing values a second time to log them, so that a scan logs only the objects that it changes. */
  #correctionOf(
    definition: ObjectDefinition,
    stored: StoredObject,
    indexes: readonly StoredIndex[],
  ): string[] | undefined {
    const values = this.#comparer.correctionOf(definition, stored, indexes);
    const reports = values?.some(isIndexFailure) && objectTooNewReason("upkeep", stored, definition) === undefined;
    return reports ? this.#comparer.valuesOf(definition, stored, indexes, true) : values;
  }

  /**
   * Computes the index values for one page of objects, without the objects for which `valuesOf` returns none. `next` is
   * the first key of the next page, or "" if there is none.
   */
  #page(
    { name: type }: ObjectDefinition,
    keys: readonly string[],
    valuesOf: (stored: StoredObject) => readonly string[] | undefined,
  ): Pick<IndexBuildPage, "objects"> & { readonly next: string; readonly seen: number } {
    const { machine, env } = this.#replica;
    const objects: IndexBuildPage["objects"][number][] = [];
    const endMs = env.now() + PAGE.ms;
    let [chars, seen] = [0, 0];
    for (const key of keys) {
      const stored = machine.find(type, key);
      const values = stored && valuesOf(stored);
      seen += 1;
      if (stored !== undefined && values !== undefined) {
        objects.push({ key, revision: stored.revision, values });
        chars += values.reduce((sum, { length }) => sum + length, key.length);
      }
      if (chars >= PAGE.chars || env.now() > endMs) break;
    }
    const isLast = seen === keys.length && keys.length < PAGE.objects;
    return { objects, seen, next: isLast ? "" : successorKey(keys[seen - 1] ?? "") };
  }

  #setOf({ name }: ObjectDefinition): IndexSet | undefined {
    return this.#replica.machine.data.indexSets.all.get(name);
  }
}
