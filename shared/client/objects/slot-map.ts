/**
 * The shards of one keyspace by slot, as the registry of a host knows them. It follows the registry until `close`.
 *
 * Invariant: a slot that once had a shard keeps it until the registry names another one, so calls go on while no host
 * can be followed.
 */
import { SLOTS, slotOf } from "../../codec/slots.js";
import { OpError } from "../../errors.js";
import type { RegistryShard } from "../../types/control.js";
import type { ShardId } from "../../types/ids.js";
import type { ShardRegistry } from "../index.js";

/** Shards by slot; 0 = unknown. */
type Slots = Float64Array;

type Registry = Pick<ShardRegistry, "watch"> & Partial<Pick<ShardRegistry, "followDeployment">>;

export class SlotMap {
  readonly #registry: Registry;
  #wanted: string | undefined;
  readonly #keyspaces = new Map<string, Slots>();
  readonly #byShard = new Map<ShardId, Slots>();
  /** The keyspace of each shard that has one at present. */
  readonly #owners = new Map<ShardId, string>();
  /** Copies from a backup, which never count as the only keyspace. */
  readonly #copies = new Set<string>();
  #creating: readonly string[] = [];
  #isCurrent = false;
  #isComplete = false;
  #onChange: (() => void)[] = [];
  #isClosed = false;

  /** `wanted`: name of the keyspace; undefined = the only one of the deployment, or the last that was. */
  constructor(registry: Registry, wanted: string | undefined) {
    this.#registry = registry;
    this.#wanted = wanted;
    registry.followDeployment?.((_, isMove) => {
      if (isMove) this.#clear();
    });
    void this.#follow();
  }

  /** False while keyspaces may be missing, because no host has had the whole registry from the masters. */
  get isComplete(): boolean {
    return this.#isComplete;
  }

  /** The shard of a slot; undefined if the registry does not know it yet. */
  known(slot: number): ShardId | undefined {
    const shardId = this.#slots()?.[slot] ?? 0;
    return shardId === 0 ? undefined : shardId;
  }

  /** The shard of a slot in the keyspace of another shard; undefined if the registry does not know both yet. */
  beside(shardId: ShardId, slot: number): ShardId | undefined {
    const target = this.#byShard.get(shardId)?.[slot] || undefined;
    // After a keyspace has taken the name of a deleted one, the slots have shards of both for a moment.
    return target !== undefined && this.#owners.get(target) === this.#owners.get(shardId) ? target : undefined;
  }

  /** The shard that has a key now, under the name of the keyspace that `shardId` has or had. */
  readonly locate = (shardId: ShardId, key: string): ShardId => this.#byShard.get(shardId)?.[slotOf(key)] || shardId;

  /** Resolves to the shard of a slot in any keyspace. It waits only for a keyspace in creation, up to `timeoutMs`. */
  async within(keyspace: string, slot: number, timeoutMs = 0): Promise<ShardId> {
    if (!this.#isCurrent) await this.#changed(new AbortController().signal);
    if (this.#creating.includes(keyspace)) await this.#created(keyspace, timeoutMs, slot);
    const shardId = this.#slots(keyspace)?.[slot] ?? 0;
    if (shardId === 0) throw this.#problem(keyspace);
    return shardId;
  }

  /** Resolves to all shards of any keyspace, and waits like `within`. */
  async allWithin(keyspace: string, timeoutMs = 0): Promise<readonly ShardId[]> {
    if (!this.#isCurrent) await this.#changed(new AbortController().signal);
    await this.#created(keyspace, timeoutMs);
    const slots = this.#slots(keyspace);
    if (slots === undefined || slots.includes(0)) throw this.#problem(keyspace);
    return [...new Set(slots)];
  }

  /** Resolves to the shard of a slot as soon as the registry knows it. */
  async shardOf(slot: number, signal: AbortSignal): Promise<ShardId> {
    for (;;) {
      const shardId = this.known(slot);
      if (shardId !== undefined) return shardId;
      await this.#changed(signal);
    }
  }

  /** Resolves to all shards, in the order of their slots, as soon as the registry knows them. */
  async shards(signal: AbortSignal): Promise<readonly ShardId[]> {
    for (;;) {
      const slots = this.#slots();
      if (slots !== undefined && !slots.includes(0)) return [...new Set(slots)];
      await this.#changed(signal);
    }
  }

  /** Resolves when the keyspace is no longer in creation, or has the shard of `slot`. */
  async #created(keyspace: string, timeoutMs: number, slot = -1): Promise<void> {
    let signal: AbortSignal | undefined;
    while (this.#creating.includes(keyspace) && !this.#slots(keyspace)?.[slot]) {
      signal ??= AbortSignal.timeout(timeoutMs);
      await this.#changed(signal, keyspace);
    }
  }

  /** Why the keyspace cannot be used. */
  #problem(wanted = this.#wanted): OpError {
    const names = [...this.#keyspaces.keys()].sort().join(", ");
    if (wanted === undefined && this.#ordinary().length > 1) {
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
    if (this.#slots(wanted) !== undefined)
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
    this.#wake();
  }

  #slots(wanted = this.#wanted): Slots | undefined {
    return wanted === undefined ? undefined : this.#keyspaces.get(wanted);
  }

  async #follow(): Promise<void> {
    for await (const change of this.#registry.watch()) {
      const { shards, removedShardIds, isCurrent, isComplete } = change;
      for (const shardId of removedShardIds) this.#owners.delete(shardId);
      for (const shard of shards) this.#put(shard);
      if (!isCurrent) continue;
      this.#isCurrent = true;
      this.#creating = change.creatingKeyspaces ?? [];
      this.#isComplete ||= isComplete;
      // A keyspace that is created later must not break a client that found only one.
      this.#wanted ??= change.defaultKeyspace;
      if (this.#wanted === undefined && this.#ordinary().length === 1) [this.#wanted] = this.#ordinary();
      this.#wake();
    }
    this.close();
  }

  /** In another deployment the same shard ids may belong to other keyspaces. */
  #clear(): void {
    for (const known of [this.#keyspaces, this.#byShard, this.#owners, this.#copies]) known.clear();
    this.#isComplete = false;
  }

  #ordinary(): string[] {
    return [...new Set(this.#owners.values())].filter((name) => !this.#copies.has(name));
  }

  #put({ shardId, slots: ordinary, copySlots }: RegistryShard): void {
    const own = ordinary ?? copySlots;
    if (own === undefined) return void this.#owners.delete(shardId);
    const { keyspace, firstSlot, lastSlot } = own;
    this.#owners.set(shardId, keyspace);
    if (ordinary === undefined) this.#copies.add(keyspace);
    else this.#copies.delete(keyspace);
    let slots = this.#keyspaces.get(keyspace);
    if (slots === undefined) {
      slots = new Float64Array(SLOTS);
      this.#keyspaces.set(keyspace, slots);
    }
    slots.fill(shardId, firstSlot, lastSlot + 1);
    this.#byShard.set(shardId, slots);
  }

  /** Resolves at the next change. Rejects with `#problem` when `signal` aborts. */
  #changed(signal: AbortSignal, keyspace?: string): Promise<void> {
    return new Promise((resolve, reject) => {
      const stop = (): void => reject(this.#problem(keyspace));
      const wake = (): void => {
        signal.removeEventListener("abort", stop);
        if (this.#isClosed) reject(new OpError("DL_ERR_CLOSED", "the client is closed", { outcome: "rejected" }));
        else resolve();
      };
      if (this.#isClosed) wake();
      else if (signal.aborted) stop();
      else {
        this.#onChange.push(wake);
        signal.addEventListener("abort", stop, { once: true });
      }
    });
  }

  #wake(): void {
    for (const wake of this.#onChange.splice(0)) wake();
  }
}
