/**
 * The background work on a shard's data, on the replica that runs commands: declares the indexes of its code, fills
 * them, and removes rows that nothing leads to. One small entry is under way at a time, so callers get their turn.
 *
 * The runner has the oldest code of the shard, so an index is declared only when all replicas have it.
 */
import type { ObjectDefinition } from "../../../shared/objects/define.js";
import { justAfter } from "../../../shared/objects/order.js";
import { shardSupports } from "../../../shared/types/features.js";
import { type Application, declarationOf, stateOf } from "../run/application.js";
import { BackgroundJob } from "../run/background-job.js";
import { commit, type ReplicaPort, shardTime } from "../run/replica-port.js";
import type { RunnerElection } from "../run/runner-election.js";
import { type Fill, type FilledObject, fillEntry, sweepEntry } from "../state/data-changes.js";
import { type IndexState, replaces } from "../state/shard-data.js";

/** A page of a fill ends when it reaches one of these. */
const PAGE = { objects: 512, chars: 64 * 1024, ms: 5 };
/** Staged rows whose import has been silent for this long are discarded. */
export const STAGED_MS = 3_600_000;
const STAGED_POLL_MS = 60_000;
const FULL_POLL_MS = 1_000;
const STAGED_PER_ENTRY = 1_000;

export class Maintenance {
  readonly #replica: ReplicaPort;
  readonly #election: RunnerElection;
  readonly #application: Application;
  readonly job: BackgroundJob;

  constructor(replica: ReplicaPort, election: RunnerElection, application: Application) {
    this.#replica = replica;
    this.#election = election;
    this.#application = application;
    this.job = new BackgroundJob(replica, "indexes cannot be filled, or removed rows cannot be freed", () =>
      this.#step(),
    );
  }

  async #step(): Promise<number | undefined> {
    const { machine } = this.#replica;
    if (!shardSupports(machine.level, "indexes") || !this.#election.isRunner) return undefined;
    this.#replica.checkReadable();
    // A full disk refuses the fill, which must not hold up the sweep.
    const isFull = this.#replica.disk?.lacksRoom() === true;
    const fill = isFull ? undefined : this.#nextFill();
    const { data } = machine;
    const staged = data.stagedIds(STAGED_PER_ENTRY);
    const abandoned = staged.filter((id) => (data.staged(id)?.timeMs ?? 0) + STAGED_MS < shardTime(this.#replica));
    const sweeps = abandoned.length > 0 || data.hasGarbage;
    if (fill !== undefined) await commit(this.#replica, fillEntry(fill));
    if (sweeps) await commit(this.#replica, sweepEntry(abandoned));
    if (fill !== undefined || sweeps) return 0;
    if (isFull) return FULL_POLL_MS;
    return staged.length > 0 ? STAGED_POLL_MS : undefined;
  }

  #nextFill(): Fill | undefined {
    const { definitions, data, written } = this.#replica.machine;
    for (const [type, definition] of definitions) {
      if (definition.version < (written.get(type) ?? 0)) continue;
      const declaration = declarationOf(definition);
      const state = data.indexes.get(type);
      if (replaces(declaration, state)) return { type, ...declaration, id: 0, from: "", next: "", objects: [] };
      if (state?.next !== undefined && state.version === definition.version) return this.#page(definition, state);
    }
    return undefined;
  }

  #page(definition: ObjectDefinition, { id, version, names, next: from = "" }: IndexState): Fill {
    const { machine, env } = this.#replica;
    const type = definition.name;
    const keys = machine.data.tables.objects.keys(type, { from }, PAGE.objects);
    const objects: FilledObject[] = [];
    const endMs = env.now() + PAGE.ms;
    let chars = 0;
    for (const key of keys) {
      const stored = machine.find(type, key);
      const indexed = this.#application.indexed(definition, key, () => stateOf(stored, definition, machine.level));
      const [error, values] = typeof indexed === "string" ? [indexed, []] : ["", indexed.values];
      objects.push({ key, revision: stored?.revision ?? 0, error, values });
      chars += values.reduce((sum, { length }) => sum + length, key.length + error.length);
      if (chars >= PAGE.chars || env.now() > endMs) break;
    }
    const isLast = objects.length === keys.length && keys.length < PAGE.objects;
    return { type, version, names, id, from, next: isLast ? "" : justAfter(objects.at(-1)?.key ?? ""), objects };
  }
}
