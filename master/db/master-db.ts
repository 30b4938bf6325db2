/**
 * MasterDb is the state machine of shard 0. It implements the engine's ConcurrentStateMachine interface, but declares
 * its own copies of the types, because this folder must not import the engine. Reads return an immutable
 * MasterStateView.
 *
 * Only the two snapshot methods are asynchronous, because the engine's interface requires it.
 */

import { hasErrorCode, OpError } from "../../shared/errors.js";
import { FEATURE_LEVEL_MAX, newerVersionNeededMessage } from "../../shared/types/features.js";
import type { ShardId } from "../../shared/types/ids.js";
import { type EncodedMasterCommandResult, encodeMasterCommandResult } from "./result.js";
import { encodeMasterSnapshot, hashMasterState, MasterSnapshotDecoder } from "./state/snapshot.js";
import { MasterState, type MasterStateView } from "./state/state.js";
import type { ShardRecord } from "./state/types.js";
import { applyEncodedMasterCommand } from "./update.js";

interface Entry {
  readonly index: number;
  readonly cmd: Uint8Array;
}

interface Sink {
  // biome-ignore lint/style/noRestrictedGlobals: the signature is the engine's
  write(bytes: Uint8Array): Promise<void>;
}

/** The state machine of shard 0, which holds the masters' replicated state. */
export class MasterDb {
  #state = new MasterState();
  #view: MasterStateView | undefined;
  #onApplied: (() => void) | undefined;
  #refusal: OpError | undefined;

  /** `onApplied` is called after each batch of entries and after a restored snapshot. */
  constructor(onApplied?: () => void) {
    this.#onApplied = onApplied;
  }

  /** Returns one result per entry, in order. result.ts defines their encoding. */
  update(entries: readonly Entry[]): readonly EncodedMasterCommandResult[] {
    this.#view = undefined;
    const results = entries.map((entry) => {
      const result = encodeMasterCommandResult(applyEncodedMasterCommand(this.#state, entry.cmd));
      this.#checkLevel(this.#state);
      return result;
    });
    this.#onApplied?.();
    return results;
  }

  /**
   * This error is set once shard 0 reaches a feature level that this Drumline version does not support. From then on,
   * no further entries are applied.
   */
  get refusal(): OpError | undefined {
    return this.#refusal;
  }

  get featureLevel(): number {
    return this.#state.featureLevel;
  }

  #checkLevel({ featureLevel }: MasterState): void {
    if (featureLevel <= FEATURE_LEVEL_MAX) return;
    this.#refusal = new OpError("DL_ERR_VERSION", newerVersionNeededMessage(featureLevel));
    throw this.#refusal;
  }

  /**
   * The query "hash" returns the hash of the state. Any other query returns the whole state as an immutable view (see
   * table.ts).
   */
  lookup(query: unknown): MasterStateView | string {
    return query === "hash" ? this.hash() : this.view();
  }

  /** The state after the last applied entry. It is the same object until the next update. */
  view(): MasterStateView {
    this.#view ??= this.#state.view();
    return this.#view;
  }

  /**
   * Returns the current record of one shard. Prefer this to `view()`, which makes later commands more expensive: a view
   * shares the tables' hash buckets and must not change, so commands then have to copy a bucket before they change it
   * (see table.ts).
   */
  shard(shardId: ShardId): ShardRecord | undefined {
    return this.#state.shards.get(shardId);
  }

  prepareSnapshot(): MasterStateView {
    return this.view();
  }

  // biome-ignore lint/style/noRestrictedGlobals: the signature is the engine's
  async saveSnapshot(prepared: unknown, sink: Sink, signal: AbortSignal): Promise<void> {
    // `prepared` is the result of prepareSnapshot, which the engine passes back as `unknown`, so the cast is safe.
    for (const chunk of encodeMasterSnapshot(prepared as MasterStateView)) {
      signal.throwIfAborted();
      await sink.write(chunk);
    }
  }

  // biome-ignore lint/style/noRestrictedGlobals: the signature is the engine's
  async recoverFromSnapshot(source: AsyncIterable<Uint8Array>, signal: AbortSignal): Promise<void> {
    const decoder = new MasterSnapshotDecoder();
    try {
      for await (const chunk of source) {
        signal.throwIfAborted();
        decoder.push(chunk);
      }
    } catch (error) {
      if (hasErrorCode(error, "DL_ERR_VERSION")) this.#refusal = error;
      throw error;
    }
    const state = decoder.finish();
    this.#checkLevel(state);
    // The state is replaced only after the complete snapshot was read.
    this.#state = state;
    this.#view = undefined;
    this.#onApplied?.();
  }

  close(): void {
    this.#onApplied = undefined;
  }

  /**
   * Hashes the whole state, which is expensive. The method is deliberately not named `getHash`, because the engine
   * would then call it for every report about the replica.
   */
  hash(): string {
    return hashMasterState(this.view());
  }
}
