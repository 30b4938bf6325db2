/**
 * Creates the log entries that make a shard's indexes match the definitions in its runner's code. These entries declare
 * the indexes, or carry the index values for one page of objects.
 *
 * An object is left out of an index if the index function or `migrate` has failed for it, or if a newer version has
 * written it. A replica that becomes the runner retries these objects, because its code may include a fix.
 */
import type { ObjectDefinition } from "../../../shared/objects/define.js";
import { successorKey } from "../../../shared/objects/order.js";
import { type AppInvoker, initialOrMigratedStateOf } from "../run/app-invoker.js";
import { indexDeclarationOf, indexSourceChecksumsOf } from "../run/declarations.js";
import { objectTooNewReason } from "../run/gate.js";
import type { ReplicaPort } from "../run/replica-port.js";
import {
  encodeIndexBuildEntry,
  encodeIndexDeclareEntry,
  INDEX_FAILURE_MARKER,
  type IndexBuildPage,
} from "../state/data-changes.js";
import { type IndexSet, isSameIndex, matchesIndexDeclaration, type StoredIndex } from "../state/index-sets.js";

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
  /**
   * The progress of retrying the objects that are left out of an index. The map's key is the index's key prefix. The
   * value is the next object key to retry, or null if the retry is done.
   */
  readonly #retries = new Map<string, string | null>();

  constructor(replica: ReplicaPort, application: AppInvoker) {
    this.#replica = replica;
    this.#application = application;
  }

  /**
   * Forgets the progress of retries, so that they start over when this replica next becomes the runner. Must be called
   * while another replica is the runner, because that replica's code may leave further objects out of an index.
   */
  reset(): void {
    this.#retries.clear();
  }

  /**
   * Returns the next step, or undefined if nothing is left to do. With `isFull` (a full disk), it builds no index
   * values, and returns only index declarations.
   */
  next(isFull: boolean): IndexBuildStep | undefined {
    const { definitions } = this.#replica.machine;
    const first = (step: (definition: ObjectDefinition) => IndexBuildStep | undefined): IndexBuildStep | undefined => {
      for (const definition of definitions.values()) {
        const found = step(definition);
        if (found !== undefined) return found;
      }
      return undefined;
    };
    const declaration = first((one) => this.#declare(one));
    if (declaration !== undefined || isFull) return declaration;
    return first((one) => this.#fill(one)) ?? first((one) => this.#retry(one));
  }

  #declare(definition: ObjectDefinition): IndexBuildStep | undefined {
    const { name: type, version } = definition;
    const declaration = indexDeclarationOf(definition);
    const checksums = indexSourceChecksumsOf(definition, declaration);
    const set = this.#setOf(definition);
    const { indexes = [] } = set ?? {};
    const isKnown = (set?.version ?? version) === version && indexes.every((one, at) => one.checksum === checksums[at]);
    if (isKnown && matchesIndexDeclaration(declaration, set)) return undefined;
    for (const index of indexes) {
      const at = declaration.names.indexOf(index.name);
      if (!isSameIndex(declaration, at, index) || [0, checksums[at]].includes(index.checksum)) continue;
      const what = `${type}.${index.name}`;
      const problem = `the function of index ${what} has changed, but not the version of ${index.isPlain ? type : "the index"}`;
      const remedy = "if it returns other values now, raise that version, or find will mix old and new values";
      this.#application.warnings.once(what, "index", `${problem}: ${remedy}`);
    }
    return { entry: encodeIndexDeclareEntry({ type, ...declaration, checksums }) };
  }

  /** Builds the next page of index values. It covers all indexes whose build has progressed to the same object key. */
  #fill(definition: ObjectDefinition): IndexBuildStep | undefined {
    const { indexes = [] } = this.#setOf(definition) ?? {};
    const from = indexes.find(({ next }) => next !== undefined)?.next;
    if (from === undefined) return undefined;
    const due = indexes.filter(({ next }) => next === from);
    if (from === "") for (const { start } of due) this.#retries.set(start, null);
    const keys = this.#replica.machine.data.tables.objects.keys(definition.name, { from }, PAGE.objects);
    const { objects, next } = this.#page(definition, keys, due, true);
    const starts = due.map(({ start }) => start);
    return { entry: encodeIndexBuildEntry({ type: definition.name, starts, step: { from, next }, objects }) };
  }

  #retry(definition: ObjectDefinition): IndexBuildStep | undefined {
    const { indexes = [] } = this.#setOf(definition) ?? {};
    const index = indexes.find(({ start, failed }) => failed > 0 && this.#retries.get(start) !== null);
    if (index === undefined) return undefined;
    const { start } = index;
    const keys = this.#replica.machine.data.indexSets.leftOut(index, this.#retries.get(start) ?? "", PAGE.objects);
    const page = this.#page(definition, keys, [index], false);
    const objects = page.objects.filter(({ values }) => values[0]?.startsWith(INDEX_FAILURE_MARKER) === false);
    return {
      entry:
        objects.length === 0 ? undefined : encodeIndexBuildEntry({ type: definition.name, starts: [start], objects }),
      onDone: () => this.#retries.set(start, page.next || null),
    };
  }

  /**
   * Computes the index values for one page of objects. `next` is the first key of the next page, or "" if there is
   * none.
   */
  #page(
    definition: ObjectDefinition,
    keys: readonly string[],
    indexes: readonly StoredIndex[],
    reports: boolean,
  ): Pick<IndexBuildPage, "objects"> & { readonly next: string } {
    const { machine, env } = this.#replica;
    const names = indexes.map(({ name }) => name);
    const objects: IndexBuildPage["objects"][number][] = [];
    const endMs = env.now() + PAGE.ms;
    let chars = 0;
    for (const key of keys) {
      const stored = machine.find(definition.name, key);
      const state = () => initialOrMigratedStateOf(stored, definition);
      const values =
        objectTooNewReason("upkeep", stored, definition) === undefined
          ? this.#application.indexValues(definition, { key, state, reports }, names)
          : names.map(() => `${INDEX_FAILURE_MARKER}the newer version ${stored?.version} wrote it`);
      objects.push({ key, revision: stored?.revision ?? 0, values });
      chars += values.reduce((sum, { length }) => sum + length, key.length);
      if (chars >= PAGE.chars || env.now() > endMs) break;
    }
    const isLast = objects.length === keys.length && keys.length < PAGE.objects;
    return { objects, next: isLast ? "" : successorKey(objects.at(-1)?.key ?? "") };
  }

  #setOf({ name }: ObjectDefinition): IndexSet | undefined {
    return this.#replica.machine.data.indexSets.all.get(name);
  }
}
