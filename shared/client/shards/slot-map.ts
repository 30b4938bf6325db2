/**
 * Maps the slots of each keyspace to shards, as the registry of a host knows them. Each key hashes to a slot, and each
 * shard has a range of slots (shared/codec/slots.ts). The map applies the registry's changes until `close`.
 *
 * Invariants: a slot keeps its shard until the registry names another shard, so calls continue while the registry is
 * disconnected from all hosts. Each list of shards that the map returns covers each slot once, although the registry
 * may report the children of a split one by one.
 */
import { defined } from "../../assert.js";
import { hashKeyToSlot, KEYSPACE_SLOT_COUNT } from "../../codec/slots.js";
import { hasErrorReason, OpError } from "../../errors.js";
import type { ShardId } from "../../types/ids.js";
import type { RegistryShard, ShardSlots } from "../../types/registry.js";
import type { ShardRegistry, WatchedChange } from "./shard-registry.js";
import { SlotRanges } from "./slot-ranges.js";

type Registry = Pick<ShardRegistry, "watch"> & Partial<Pick<ShardRegistry, "followDeployment">>;

/** Tells which shard has each slot of a keyspace, and keeps this up to date from the registry. */
export class SlotMap {
  /**
   * Called when the shards of another keyspace take over the name of a keyspace. For example, a
   * keyspace is restored from a backup under another name, and is then promoted: it gets the name of the original.
   */
  onPromotion: ((keyspace: string) => void) | undefined;
  readonly #listeners = new Set<() => void>();
  readonly #changes: AsyncIterator<WatchedChange>;
  readonly #unfollow: (() => void) | undefined;
  #wanted: string | undefined;
  readonly #keyspaces = new Map<string, SlotRanges>();
  readonly #byShard = new Map<ShardId, SlotRanges>();
  /** The keyspace of each shard that currently belongs to one. */
  readonly #owners = new Map<ShardId, string>();
  /** The current slot range of each shard, or its last range if the shard no longer has one. */
  readonly #ranges = new Map<ShardId, ShardSlots>();
  readonly #retired = new Set<ShardId>();
  /** The shards that had slots, and that the registry no longer lists. */
  readonly #deleted = new Set<ShardId>();
  /**
   * The keyspaces that were restored from a backup, and have not been promoted since. They are ignored when the map
   * looks for the deployment's only keyspace.
   */
  readonly #copies = new Set<string>();
  #creating: readonly string[] = [];
  #isCurrent = false;
  #isComplete = false;
  #waiters: (() => void)[] = [];
  #isClosed = false;
  #version = 0;

  /**
   * `wanted` is the keyspace of the calls that name none. If it is undefined, the map picks the deployment's default or
   * only keyspace, and then stays with that keyspace.
   */
  constructor(registry: Registry, wanted: string | undefined) {
    this.#changes = registry.watch()[Symbol.asyncIterator]();
    this.#wanted = wanted;
    this.#unfollow = registry.followDeployment?.((_, isMove) => {
      if (isMove) this.#clear();
    });
    void this.#follow();
  }

  /**
   * The name of the keyspace that this map is for. If no name was given, it is undefined until the default keyspace is
   * known.
   */
  get keyspace(): string | undefined {
    return this.#wanted;
  }

  /**
   * False while keyspaces may be missing from this map, because no host has yet received the whole registry from the
   * masters.
   */
  get isComplete(): boolean {
    return this.#isComplete;
  }

  /** Rises whenever a slot of any keyspace gets another shard. */
  get version(): number {
    return this.#version;
  }

  /** The shard of a slot; undefined if the registry does not know it yet. */
  known(slot: number, keyspace?: string): ShardId | undefined {
    return this.#slots(keyspace)?.at(slot) || undefined;
  }

  /** Calls the listener after each batch of changes of the registry. Returns the function that unsubscribes. */
  subscribe(listener: () => void): () => void {
    this.#listeners.add(listener);
    return () => void this.#listeners.delete(listener);
  }

  /** True if the registry lists all shards of the keyspace. The slots of a deleted keyspace keep their last shards. */
  has(keyspace: string): boolean {
    const shardIds = this.#shardsCovering(this.#slots(keyspace));
    return shardIds?.every((shardId) => this.#owners.get(shardId) === keyspace) ?? false;
  }

  /** Resolves as soon as `has` is true. */
  async waitFor(keyspace: string, signal: AbortSignal): Promise<void> {
    while (!this.has(keyspace)) await this.#changed(signal, keyspace);
  }

  /**
   * Returns the shard that has `slot` and is in the same keyspace as `shardId`. Returns undefined until the registry
   * knows both `shardId` and that shard.
   */
  beside(shardId: ShardId, slot: number): ShardId | undefined {
    const target = this.#byShard.get(shardId)?.at(slot) || undefined;
    // Slots are stored by keyspace name. When a keyspace has taken over the name of a deleted keyspace, that name's
    // slots briefly point to shards of both keyspaces. So check that `target` is in the same keyspace as `shardId`.
    return target !== undefined && this.#owners.get(target) === this.#owners.get(shardId) ? target : undefined;
  }

  /**
   * Returns the shard that now has the key, which may differ from `shardId` after a split. The key is looked up under
   * the name of the keyspace to which `shardId` belongs, or used to belong.
   */
  readonly locate = (shardId: ShardId, key: string): ShardId =>
    this.#byShard.get(shardId)?.at(hashKeyToSlot(key)) || shardId;

  /**
   * True if the shard was split. `locate` then returns one of its child shards, which continues the parent's history.
   */
  readonly isRetired = (shardId: ShardId): boolean => this.#retired.has(shardId);

  /** True for a keyspace that was restored beside its original, and for the sealed old data of a replaced keyspace. */
  isCopy(keyspace: string): boolean {
    return this.#copies.has(keyspace);
  }

  /** True if the shard had slots, and the registry no longer lists it. */
  isDeleted(shardId: ShardId): boolean {
    return this.#deleted.has(shardId);
  }

  /**
   * Returns an error if the shard was deleted together with its keyspace, and no other keyspace has taken the name.
   *
   * A rollback deletes a keyspace, and then gives its name to a keyspace that was restored from a backup. Calls should
   * outlast that gap. So while a restored keyspace exists, a caller of this map's own keyspace that `canWait` gets no
   * error. The callers of other keyspaces do, or one tenant's restore would delay the errors of all deleted tenants.
   */
  deletionOf(shardId: ShardId, canWait: boolean): OpError | undefined {
    const name = this.#deleted.has(shardId) ? this.#ranges.get(shardId)?.keyspace : undefined;
    if (name === undefined || this.#creating.includes(name)) return undefined;
    const awaitsCopy = canWait && name === this.#wanted;
    for (const owner of this.#owners.values())
      if (owner === name || (awaitsCopy && this.#copies.has(owner))) return undefined;
    return new OpError("DL_ERR_KEYSPACE_NOT_FOUND", `${JSON.stringify(name)} was deleted`);
  }

  /**
   * Returns a function that finds the children of a split shard. The returned function waits up to `timeoutMs` for the
   * registry to learn of the split.
   */
  successorsWithin(timeoutMs: number): (shardId: ShardId, error: unknown) => Promise<readonly ShardId[]> {
    return async (shardId, error) => {
      if (!hasErrorReason(error, "wasSplit")) throw error;
      const signal = AbortSignal.timeout(timeoutMs);
      for (;;) {
        const shardIds = this.#shardsCovering(this.#byShard.get(shardId), this.#ranges.get(shardId));
        if (shardIds !== undefined && !shardIds.includes(shardId)) return shardIds;
        await this.#changed(signal).catch((closed: unknown) => Promise.reject(signal.aborted ? error : closed));
      }
    };
  }

  /**
   * Resolves to the shard that has `slot` in the named keyspace, which need not be this map's own. If the keyspace is
   * still being created, waits up to `timeoutMs` for that shard. Otherwise an unknown shard causes a rejection, without
   * waiting for `timeoutMs`.
   */
  async within(keyspace: string, slot: number, timeoutMs = 0): Promise<ShardId> {
    if (!this.#isCurrent) await this.#changed(new AbortController().signal);
    if (this.#creating.includes(keyspace)) await this.#created(keyspace, timeoutMs, slot);
    const shardId = this.known(slot, keyspace) ?? 0;
    const error = shardId === 0 ? this.#unusableError(keyspace) : this.deletionOf(shardId, true);
    if (error !== undefined) throw error;
    return shardId;
  }

  /** Resolves to all shards of the named keyspace, which need not be this map's own. Waits like `within`. */
  async allWithin(keyspace: string, timeoutMs = 0): Promise<readonly ShardId[]> {
    if (!this.#isCurrent) await this.#changed(new AbortController().signal);
    await this.#created(keyspace, timeoutMs);
    const slots = this.#slots(keyspace);
    if (slots === undefined || slots.hasGaps) throw this.#unusableError(keyspace);
    return this.#shardsCovering(slots) ?? (await this.shards(AbortSignal.timeout(timeoutMs), keyspace));
  }

  /** Resolves to the shard of a slot as soon as the registry knows it. */
  async shardOf(slot: number, signal: AbortSignal, keyspace?: string): Promise<ShardId> {
    for (;;) {
      const shardId = this.known(slot, keyspace);
      if (shardId !== undefined) return shardId;
      await this.#changed(signal, keyspace);
    }
  }

  /** Resolves to all shards, in the order of their slots, as soon as the registry knows them. */
  async shards(signal: AbortSignal, keyspace?: string): Promise<readonly ShardId[]> {
    for (;;) {
      const shardIds = this.#shardsCovering(this.#slots(keyspace));
      if (shardIds !== undefined) return shardIds;
      await this.#changed(signal, keyspace);
    }
  }

  /** Like `shards`, but also returns the slot range of each shard. It sets no timer if the shards are already known. */
  async ranges(timeoutMs: number, keyspace?: string): Promise<readonly (ShardSlots & { readonly shardId: ShardId })[]> {
    const shardIds =
      this.#shardsCovering(this.#slots(keyspace)) ?? (await this.shards(AbortSignal.timeout(timeoutMs), keyspace));
    return shardIds.map((shardId) => ({
      shardId,
      ...defined(this.#ranges.get(shardId), "the slots of a listed shard"),
    }));
  }

  /**
   * Returns the shards that together cover exactly this range of slots. Undefined while a shard is missing, or has lost
   * a part of its range to another shard.
   */
  #shardsCovering(
    slots: SlotRanges | undefined,
    { firstSlot = 0, lastSlot = KEYSPACE_SLOT_COUNT - 1 } = {},
  ): ShardId[] | undefined {
    const shardIds: ShardId[] = [];
    for (let slot = firstSlot; slot <= lastSlot;) {
      const shardId = slots?.at(slot) ?? 0;
      const range = this.#ranges.get(shardId);
      if (range?.firstSlot !== slot || range.lastSlot > lastSlot) return undefined;
      if (slots?.holds(shardId, slot, range.lastSlot) !== true) return undefined;
      shardIds.push(shardId);
      slot = range.lastSlot + 1;
    }
    return shardIds;
  }

  /**
   * Resolves when the keyspace is no longer being created, or earlier if the shard that owns `slot` is already known.
   */
  async #created(keyspace: string, timeoutMs: number, slot?: number): Promise<void> {
    let signal: AbortSignal | undefined;
    while (this.#creating.includes(keyspace) && (slot === undefined || this.known(slot, keyspace) === undefined)) {
      signal ??= AbortSignal.timeout(timeoutMs);
      await this.#changed(signal, keyspace);
    }
  }

  /** Returns the error that explains why the keyspace cannot be used. */
  #unusableError(wanted = this.#wanted): OpError {
    const names = [...new Set(this.#owners.values())].sort().join(", ");
    if (wanted === undefined && this.#ordinaryKeyspaces().length > 1) {
      return new OpError(
        "DL_ERR_INVALID_ARGUMENT",
        `there are several keyspaces, give one as option keyspace: ${names}`,
      );
    }
    const creating = this.#creating.find((name) => name === (wanted ?? name));
    if (creating !== undefined) {
      const what = `keyspace ${JSON.stringify(creating)} is still being created; drumline status shows what the masters wait for`;
      return new OpError("DL_ERR_SHARD_NOT_READY", what);
    }
    if (wanted !== undefined && [...this.#owners.values()].includes(wanted))
      return new OpError("DL_ERR_SHARD_NOT_READY", "some shards are not created yet");
    if (wanted === undefined && this.#copies.size > 0) {
      const what = `there are only copies from a backup: give one as option keyspace, or promote it: ${names}`;
      return new OpError("DL_ERR_KEYSPACE_NOT_FOUND", what);
    }
    const what = wanted === undefined ? "there is none yet" : JSON.stringify(wanted);
    return new OpError("DL_ERR_KEYSPACE_NOT_FOUND", names === "" ? what : `${what}, expected one of ${names}`);
  }

  close(): void {
    this.#isClosed = true;
    // The registry may outlive this map.
    this.#unfollow?.();
    void this.#changes.return?.();
    this.#wake();
  }

  #slots(wanted = this.#wanted): SlotRanges | undefined {
    return wanted === undefined ? undefined : this.#keyspaces.get(wanted);
  }

  async #follow(): Promise<void> {
    for await (const change of { [Symbol.asyncIterator]: () => this.#changes }) {
      const { shards, removedShardIds, isCurrent, isComplete } = change;
      for (const shardId of removedShardIds) {
        this.#owners.delete(shardId);
        if (this.#ranges.has(shardId)) this.#deleted.add(shardId);
      }
      // Judge a promotion by the shards that lose their slots. The registry skips states that last only briefly, so it
      // may never have shown the new shards as a copy.
      const replaced = shards.flatMap((shard) => this.#replacedBy(shard));
      for (const shard of shards) this.#put(shard);
      const promoted = replaced.flatMap(({ shardId, keyspace }) => (this.#retired.has(shardId) ? [] : keyspace));
      for (const keyspace of new Set(promoted)) this.onPromotion?.(keyspace);
      if (shards.some(({ retiredSlots }) => retiredSlots !== undefined)) this.#refillAll();
      if (!isCurrent) continue;
      this.#isCurrent = true;
      this.#creating = change.creatingKeyspaces ?? [];
      this.#isComplete ||= isComplete;
      // Choose the keyspace only once, so that a second keyspace that is created later does not break this client.
      this.#wanted ??= change.defaultKeyspace;
      if (this.#wanted === undefined && this.#ordinaryKeyspaces().length === 1)
        [this.#wanted] = this.#ordinaryKeyspaces();
      this.#wake();
      for (const listener of this.#listeners) listener();
    }
    this.close();
  }

  /** Returns the shard whose place in a keyspace the given shard is about to take, if there is one. */
  #replacedBy({ shardId, slots }: RegistryShard): { readonly shardId: ShardId; readonly keyspace: string }[] {
    if (slots === undefined) return [];
    const holder = this.known(slots.firstSlot, slots.keyspace);
    return holder === undefined || holder === shardId ? [] : [{ shardId: holder, keyspace: slots.keyspace }];
  }

  /**
   * Forgets all shards when the client switches to another deployment, where the same shard ids may belong to other
   * keyspaces.
   */
  #clear(): void {
    for (const known of [this.#keyspaces, this.#byShard, this.#owners, this.#ranges, this.#retired, this.#copies])
      known.clear();
    this.#deleted.clear();
    this.#isComplete = false;
  }

  #ordinaryKeyspaces(): string[] {
    return [...new Set(this.#owners.values())].filter((name) => !this.#copies.has(name));
  }

  /**
   * Assigns the slots of all current shards again, after a shard is reported as split. For a while, a lagging host can
   * report that the split parent still owns its former slots. Such a report overwrites the children in this map. The
   * registry does not report the children again, so their slots must be refilled here.
   */
  #refillAll(): void {
    for (const shardId of this.#owners.keys()) this.#fill(shardId);
  }

  #fill(shardId: ShardId): void {
    const { firstSlot = 0, lastSlot = -1 } = this.#ranges.get(shardId) ?? {};
    const slots = this.#byShard.get(shardId);
    if (slots === undefined || firstSlot > lastSlot || slots.holds(shardId, firstSlot, lastSlot)) return;
    slots.assign(shardId, firstSlot, lastSlot);
    this.#version += 1;
  }

  #put({ shardId, slots: ordinary, copySlots, retiredSlots }: RegistryShard): void {
    this.#deleted.delete(shardId);
    if (retiredSlots !== undefined) this.#retired.add(shardId);
    else this.#retired.delete(shardId);
    const own = ordinary ?? copySlots;
    if (own === undefined) this.#owners.delete(shardId);
    // For a shard that was split (the parent), record the range that it had before the split. Hosts use this map too. A
    // host that started after the split has never seen the parent own these slots, but may still have a replica of the
    // parent. That host needs the parent's range to find the child shards.
    const range = own ?? retiredSlots;
    if (range === undefined) return;
    const { keyspace } = range;
    const slots = this.#keyspaces.getOrInsertComputed(keyspace, () => new SlotRanges());
    this.#byShard.set(shardId, slots);
    this.#ranges.set(shardId, range);
    if (own === undefined) return;
    this.#owners.set(shardId, keyspace);
    if (ordinary === undefined) this.#copies.add(keyspace);
    else this.#copies.delete(keyspace);
    this.#fill(shardId);
  }

  /** Resolves at the next change. Rejects with `#unusableError` when `signal` aborts. */
  #changed(signal: AbortSignal, keyspace?: string): Promise<void> {
    return new Promise((resolve, reject) => {
      const stop = (): void => reject(this.#unusableError(keyspace));
      const wake = (): void => {
        signal.removeEventListener("abort", stop);
        if (this.#isClosed) reject(new OpError("DL_ERR_CLOSED", "the client is closed", { outcome: "rejected" }));
        else resolve();
      };
      if (this.#isClosed) wake();
      else if (signal.aborted) stop();
      else {
        this.#waiters.push(wake);
        signal.addEventListener("abort", stop, { once: true });
      }
    });
  }

  #wake(): void {
    for (const wake of this.#waiters.splice(0)) wake();
  }
}
