/**
 * Compares the stored index values of a shard with those that this replica's code computes.
 *
 * Besides the scan (index-builder.ts), every replica compares a small sample, once for each scan and each definition.
 * So `find` learns immediately of a change that affects many objects, even before the runner has noticed the release.
 */

import type { ObjectDefinition } from "../../../shared/objects/define.js";
import { objectTooNewReason } from "../admission/gate.js";
import type { AppInvoker } from "../commands/app-invoker.js";
import { indexDeclarationOf } from "../releases/declarations.js";
import type { RunnerElection } from "../releases/runner-election.js";
import { INDEX_BLOCKER_MARKER, isIndexFailure } from "../state/formats/data-changes.js";
import type { StoredObject } from "../state/formats/stored-object.js";
import type { BaseObjectMachine } from "../state/machine.js";
import {
  type IndexSet,
  indexValueIn,
  isSameIndex,
  type StoredIndex,
  scanReasonOf,
} from "../state/stores/index-sets.js";

/** The limits of a sample. It has no time limit, so that replicas with the same code come to the same result. */
const SAMPLE = { objects: 128, failed: 8, bytes: 256 * 1024 };

interface Sample {
  readonly definition: ObjectDefinition;
  readonly scan: number;
  readonly isScanning: boolean;
  /** The names of the indexes in which a value differs. */
  readonly differing: readonly string[];
}

/** Compares the stored index values of one replica with the values of its code. */
export class IndexComparer {
  readonly #machine: BaseObjectMachine;
  readonly #application: AppInvoker;
  readonly #election: Pick<RunnerElection, "code">;
  /** By object type. */
  readonly #samples = new Map<string, Sample>();

  constructor(machine: BaseObjectMachine, application: AppInvoker, election: RunnerElection) {
    this.#election = election;
    this.#machine = machine;
    this.#application = application;
  }

  /** Computes an object's values for these indexes. With `reports`, failures are logged. The values may be made up. */
  valuesOf(
    definition: ObjectDefinition,
    stored: StoredObject,
    indexes: readonly StoredIndex[],
    reports: boolean,
  ): string[] {
    const state = () => this.#application.unstored.stateOf(stored, definition, this.#machine.shapes);
    const names = indexes.map(({ name }) => name);
    return this.#application.indexValues(definition, { key: stored.key, state, reports }, names);
  }

  /**
   * Returns the values that an object must have in these indexes, or undefined if it has them. Logs no failure.
   *
   * An object that is too new for this code keeps its values, but never makes `find` fail. It is compared again when
   * newer code returns.
   */
  correctionOf(
    definition: ObjectDefinition,
    stored: StoredObject,
    indexes: readonly StoredIndex[],
  ): string[] | undefined {
    const old = indexes.map(({ start }) => indexValueIn(stored.refs?.entries, start));
    const values =
      objectTooNewReason("upkeep", stored, definition) === undefined
        ? this.valuesOf(definition, stored, indexes, false)
        : old.map((value) => (value === INDEX_BLOCKER_MARKER ? "" : value));
    const isEqual = (value: string, at: number): boolean =>
      value === old[at] || (isIndexFailure(value) && isIndexFailure(old[at]));
    return values.every(isEqual) ? undefined : values;
  }

  /** The `IndexSet.code` of the scans that this replica starts. */
  get code(): number {
    return this.#election.code;
  }

  /** Returns the names of the ready indexes in which the sample has found a value that differs. */
  differing(definition: ObjectDefinition): readonly string[] {
    const set = this.#machine.data.indexSets.all.get(definition.name);
    if (set === undefined) return [];
    const { scan = 0 } = set;
    const isScanning = set.indexes.some(({ next }) => next !== undefined);
    const last = this.#samples.get(definition.name);
    const known = last?.definition === definition ? last : undefined;
    if (known?.scan === scan && known.isScanning === isScanning) return known.differing;
    // Trust a whole scan by this code. Otherwise a function that reads the clock would make `find` wait permanently.
    const isTrusted = !isScanning && set.code === this.code;
    const differing = isTrusted ? [] : this.#application.unstored.collect(() => this.#sample(definition, set)).value;
    this.#samples.set(definition.name, { definition, scan, isScanning, differing });
    return differing;
  }

  #sample(definition: ObjectDefinition, set: IndexSet): string[] {
    const { name: type, version } = definition;
    const declaration = indexDeclarationOf(definition);
    const differs = (index: StoredIndex): boolean => {
      const at = declaration.names.indexOf(index.name);
      if (!index.isReady || !isSameIndex(declaration, at, index)) return false;
      const reason = set.code === undefined ? scanReasonOf(set, index, { version, checksum: 0 }) : index.reason;
      if (reason === "upgrade") return false;
      // Begin with objects that have failed, so that corrected code ends the failure of `find`.
      const failed = this.#machine.data.indexSets.leftOut(index, "", SAMPLE.failed, INDEX_BLOCKER_MARKER);
      let bytes = 0;
      for (const key of [...failed, ...this.#machine.keys(type, undefined, SAMPLE.objects)]) {
        const stored = this.#machine.find(type, key);
        if (stored !== undefined && this.correctionOf(definition, stored, [index]) !== undefined) return true;
        bytes += stored?.size ?? 0;
        if (bytes >= SAMPLE.bytes) break;
      }
      return false;
    };
    return set.indexes.filter(differs).map(({ name }) => name);
  }
}
