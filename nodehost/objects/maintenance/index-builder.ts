/**
 * Creates the log entries that make a shard's indexes match the definitions in its runner's code. These entries declare
 * the indexes, or carry the index values for one page of objects.
 *
 * An object is left out of an index if the index function or `migrate` has failed for it, or if a newer version has
 * written it. From feature level 11 on, each change of the code starts a scan (state/stores/index-sets.ts), which also
 * visits these objects. A replica that becomes the runner retries those of earlier levels, because its code may include
 * a fix.
 */
import type { ObjectDefinition } from "../../../shared/objects/define.js";
import { successorKey } from "../../../shared/objects/order.js";
import { shardSupports } from "../../../shared/types/features.js";
import type { AppInvoker } from "../commands/app-invoker.js";
import { objectTooNewReason } from "../guards/gate.js";
import type { ReplicaPort } from "../ports/replica-port.js";
import { indexCodeOf, indexDeclarationOf, indexSourceChecksumsOf } from "../releases/declarations.js";
import {
  encodeIndexBuildEntry,
  encodeIndexDeclareEntry,
  INDEX_FAILURE_MARKER,
  type IndexBuildPage,
  isIndexFailure,
} from "../state/formats/data-changes.js";
import type { StoredObject } from "../state/formats/stored-object.js";
import { type IndexSet, isSameIndex, matchesIndexDeclaration, type StoredIndex } from "../state/stores/index-sets.js";
import type { IndexComparer } from "./index-comparer.js";

/** A page of an index build ends when it reaches any of these limits. */
const PAGE = { objects: 512, chars: 64 * 1024, ms: 5 };

/** One step of an index build. `entry` is undefined if the step has found nothing to change. */
export interface IndexBuildStep {
  readonly entry: Uint8Array | undefined;
  /** Call it when the entry is applied. */
  readonly onDone?: () => void;
}

/** Creates the log entries that declare and build a shard's indexes, one step at a time. */
export class IndexBuilder {
  readonly #replica: ReplicaPort;
  readonly #application: AppInvoker;
  readonly #comparer: IndexComparer;
  /**
   * The progress of retrying the objects that are left out of an index. The map's key is the index's key prefix. The
   * value is the next object key to retry, or null if the retry is done.
   */
  readonly #retries = new Map<string, string | null>();
  #isNewRunner = false;

  constructor(replica: ReplicaPort, application: AppInvoker, comparer: IndexComparer) {
    this.#replica = replica;
    this.#application = application;
    this.#comparer = comparer;
  }

  /**
   * Forgets the progress of retries, so that they start over when this replica next becomes the runner. Must be called
   * while another replica is the runner, because that replica's code may leave further objects out of an index.
   */
  reset(): void {
    this.#retries.clear();
    this.#isNewRunner = true;
  }

  /**
   * Returns the next step, or undefined if nothing is left to do. With `isFull` (a full disk), it builds no index
   * values, and returns only index declarations.
   */
  next(isFull: boolean): IndexBuildStep | undefined {
    const { definitions, level } = this.#replica.machine;
    // The last runner may have computed other values with the same text, in a function that an index calls.
    if (this.#isNewRunner) this.#comparer.forget();
    this.#isNewRunner = false;
    const first = (step: (definition: ObjectDefinition) => IndexBuildStep | undefined): IndexBuildStep | undefined => {
      for (const definition of definitions.values()) {
        const found = step(definition);
        if (found !== undefined) return found;
      }
      return undefined;
    };
    const scans = shardSupports(level, "indexScans");
    const declaration = first((one) => (scans ? this.#declareCode(one) : this.#declare(one)));
    if (declaration !== undefined || isFull) return declaration;
    return first((one) => this.#fill(one)) ?? first((one) => this.#retry(one));
  }

  /** Starts a scan if the shard has the values of other code. */
  #declareCode(definition: ObjectDefinition): IndexBuildStep | undefined {
    const declaration = { ...indexDeclarationOf(definition), code: indexCodeOf(definition) };
    const set = this.#setOf(definition);
    const differs = this.#comparer.differing(definition).length > 0;
    if (matchesIndexDeclaration(declaration, set)) {
      const isScanning = set?.indexes.some(({ next }) => next !== undefined);
      if (set === undefined || (set.code === declaration.code && (isScanning || !differs))) return undefined;
    }
    const checksums = indexSourceChecksumsOf(definition, declaration);
    return { entry: encodeIndexDeclareEntry({ type: definition.name, ...declaration, checksums }) };
  }

  /** Declares the indexes below feature level 11. A kept index keeps its checksum, for the first scan to compare. */
  #declare(definition: ObjectDefinition): IndexBuildStep | undefined {
    const { name: type, version } = definition;
    const declaration = indexDeclarationOf(definition);
    const set = this.#setOf(definition);
    const { indexes = [] } = set ?? {};
    const checksums = indexSourceChecksumsOf(definition, declaration).map((checksum, at) => {
      const kept = indexes.find((index) => isSameIndex(declaration, at, index));
      if (kept === undefined || kept.checksum === 0 || kept.checksum === checksum) return checksum;
      const what = `${type}.${kept.name}`;
      const problem = `the function of index ${what} has changed, and its values are corrected only at feature level 11`;
      this.#application.warnings.once(what, "index", `${problem}: finish the upgrade of Drumline`);
      return kept.checksum;
    });
    const isKnown = (set?.version ?? version) === version && indexes.every((one, at) => one.checksum === checksums[at]);
    if (isKnown && matchesIndexDeclaration(declaration, set)) return undefined;
    return { entry: encodeIndexDeclareEntry({ type, ...declaration, checksums }) };
  }

  /** Builds the next page of index values. It covers all indexes whose build has progressed to the same object key. */
  #fill(definition: ObjectDefinition): IndexBuildStep | undefined {
    const { indexes = [], scan: number } = this.#setOf(definition) ?? {};
    const from = indexes.find(({ next }) => next !== undefined)?.next;
    if (from === undefined) return undefined;
    const due = indexes.filter(({ next }) => next === from);
    const starts = due.map(({ start }) => start);
    if (from === "" && number === undefined) for (const start of starts) this.#retries.set(start, null);
    const keys = this.#replica.machine.data.tables.objects.keys(definition.name, { from }, PAGE.objects);
    const { objects, next, seen } = this.#page(definition, keys, (stored) =>
      number === undefined
        ? this.#valuesOf(definition, stored, due, true)
        : this.#correctionOf(definition, stored, due),
    );
    const scan = number === undefined ? undefined : { number, seen };
    return { entry: encodeIndexBuildEntry({ type: definition.name, starts, step: { from, next }, objects, scan }) };
  }

  #retry(definition: ObjectDefinition): IndexBuildStep | undefined {
    const { indexes = [], scan: number } = this.#setOf(definition) ?? {};
    const index = indexes.find(({ start, failed }) => failed > 0 && this.#retries.get(start) !== null);
    if (index === undefined) return undefined;
    const { start } = index;
    const keys = this.#replica.machine.data.indexSets.leftOut(index, this.#retries.get(start) ?? "", PAGE.objects);
    const page = this.#page(definition, keys, (stored) => this.#valuesOf(definition, stored, [index], false));
    const objects = page.objects.filter(({ values }) => !isIndexFailure(values[0]));
    const scan = number === undefined ? undefined : { number, seen: page.seen };
    return {
      entry:
        objects.length === 0
          ? undefined
          : encodeIndexBuildEntry({ type: definition.name, starts: [start], objects, scan }),
      onDone: () => this.#retries.set(start, page.next || null),
    };
  }

  #valuesOf(
    definition: ObjectDefinition,
    stored: StoredObject,
    indexes: readonly StoredIndex[],
    reports: boolean,
  ): string[] {
    return objectTooNewReason("upkeep", stored, definition) === undefined
      ? this.#comparer.valuesOf(definition, stored, indexes, reports)
      : indexes.map(() => `${INDEX_FAILURE_MARKER}the newer version ${stored.version} wrote it`);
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
