/**
 * An import suspends ("holds") the timers, alarms and expiries of imported objects, so that they do not fire before all
 * objects are written. This file decides what is held, and releases it when the import ends
 * (docs/internals/imports.md).
 *
 * Invariants: an import releases only the objects in its own input, and only after it has recorded in a progress note
 * that all of them are written. A repeated import that finds this note writes nothing, because writing again would
 * bring back objects and timers that have ended since the first run.
 */
import { OpError } from "../../errors.js";
import type { ImportId } from "../../objects/imports.js";
import type { CallShardOperation } from "../../objects/operations.js";
import type { ShardId } from "../../types/ids.js";
import { askEachShard, readShardPages, type SplitSuccessorFinder } from "./successors.js";

const WRITING = "writing";
/** Once all objects are written, the progress note is this prefix followed by the checksum of all records. */
const WRITTEN = "written ";

/** Identifies one object by its type and its key. */
export type ObjectName = { readonly type: string; readonly key: string };

/**
 * Access to all shards of the keyspace. If a shard was split, `operate` does not retry the operation on the child
 * shards. The caller must find the child shards with `successors`.
 */
export interface ImportKeyspaceAccess {
  shardIds(): Promise<readonly ShardId[]>;
  readonly successors: SplitSuccessorFinder;
  readonly operate: CallShardOperation;
}

/**
 * Keeps the timers, alarms and expiries of imported objects from firing until one import has written all its objects.
 */
export class ImportHold {
  readonly #keyspace: ImportKeyspaceAccess;
  /** Sends operations to the shard that has the import's first object, even if that shard is split meanwhile. */
  readonly #operate: CallShardOperation;
  readonly #shardId: ShardId;
  readonly #id: ImportId;
  #progress = "";
  holdsAll = false;

  constructor(keyspace: ImportKeyspaceAccess, operate: CallShardOperation, shardId: ShardId, id: ImportId) {
    this.#keyspace = keyspace;
    this.#operate = operate;
    this.#shardId = shardId;
    this.#id = id;
  }

  /** True if all objects are written, and it only remains to release their suspended timers. */
  get isWritten(): boolean {
    return this.#progress.startsWith(WRITTEN);
  }

  /**
   * Prepares the import. Call it before the first page is sent.
   *
   * It reads the progress note that an interrupted run of this import may have left in the shard, and decides whether
   * to suspend the timers of all objects (`holdsAll`).
   */
  async begin(): Promise<void> {
    const state = await this.#operate(this.#shardId, "importState", this.#id);
    const isEmpty = state.isEmpty && (await this.#isKeyspaceEmpty());
    this.#progress = state.progress;
    this.holdsAll = isEmpty || state.progress !== "" || state.heldObjects > 0;
    if (isEmpty) await this.#note(WRITING);
  }

  /**
   * Releases the suspended timers of this import's objects. Call it when all pages are written. `checksum` covers all
   * records. Resolves to the number of objects in these shards that stay suspended because they belong to other
   * imports.
   */
  async release(
    shardIds: readonly ShardId[],
    isOwn: (object: ObjectName) => boolean,
    checksum: number,
  ): Promise<number> {
    const { successors, operate } = this.#keyspace;
    if (this.isWritten && this.#progress !== WRITTEN + checksum) {
      await this.#note(WRITING);
      const what =
        "an interrupted import began with the same object but had other records, so this one was not written";
      throw new OpError("DL_ERR_INVALID_OPERATION", `${what}: run this import again`);
    }
    let noted: Promise<void> | undefined;
    const releasePage = async (shardId: ShardId, after: ObjectName | undefined) => {
      const held = await operate(shardId, "heldObjects", { after });
      const own = held.filter(isOwn);
      for (let objects: readonly ObjectName[] = own; objects.length > 0;) {
        noted ??= this.#note(WRITTEN + checksum);
        await noted;
        objects = await operate(shardId, "releaseObjects", { objects });
      }
      return { page: held.length - own.length, next: held.at(-1) };
    };
    let others = 0;
    const releaseShard = async (shardId: ShardId): Promise<void> => {
      for await (const count of readShardPages(successors, [shardId], releasePage)) others += count;
    };
    for (const result of await Promise.allSettled(shardIds.map(releaseShard))) {
      if (result.status === "rejected") throw result.reason;
    }
    await this.#note("");
    return others;
  }

  async #isKeyspaceEmpty(): Promise<boolean> {
    const { successors, shardIds, operate } = this.#keyspace;
    const statuses = await askEachShard(successors, await shardIds(), (shardId) =>
      operate(shardId, "status", undefined),
    );
    return statuses.every(({ objects }) => Object.keys(objects).length === 0);
  }

  async #note(progress: string): Promise<void> {
    if (progress === this.#progress) return;
    await this.#operate(this.#shardId, "noteImport", { ...this.#id, progress });
    this.#progress = progress;
  }
}
