/** Reports the splits of a host's object shards, and makes and completes their children. */
import { OpError } from "../../../shared/errors.js";
import { shardSupports } from "../../../shared/types/features.js";
import type { ShardId } from "../../../shared/types/ids.js";
import { type NewChild, SPLIT_PHASES } from "../../../shared/types/split.js";
import type { HostCalls, HostObjectRuntime } from "../../api/host-calls.js";
import { commitEntry, type ReplicaPort } from "../ports/replica-port.js";
import { childIndexOf, encodePrepareEntry, isPreparingSplit, SplitPhase } from "../state/formats/split.js";
import { BaseObjectMachine } from "../state/machine.js";
import type { SplitPreparation } from "../state/split-preparation.js";
import { childChanges } from "./child-changes.js";
import { ChildRows } from "./child-rows.js";
import { deriveChildSnapshot } from "./split.js";

type ObjectShardSplitter = NonNullable<HostObjectRuntime["splits"]>;
type Chunks = AsyncIterable<Uint8Array>;
type Host = Pick<HostCalls, "machineOf"> & { readonly slicer: Pick<HostCalls["slicer"], "nextStep"> };
type ReplicaOf = (shardId: ShardId) => { readonly port: ReplicaPort; backlog(): string | undefined };

/** A child whose snapshot this host has made from a prepared parent. */
interface PreparedChild {
  readonly shardId: ShardId;
  readonly rows: ChildRows;
  /** The entries that complete it. They are kept, because the masters may repeat their request. */
  parts?: Promise<Uint8Array[]>;
}

const CHILDREN = 2;

export class Splitter implements ObjectShardSplitter {
  readonly #host: Host;
  readonly #replicaOf: ReplicaOf;
  readonly #children = new WeakMap<SplitPreparation, PreparedChild[]>();
  readonly #nextStep = (): Promise<void> | undefined => this.#host.slicer.nextStep("urgent");

  constructor(host: Host, replicaOf: ReplicaOf) {
    this.#host = host;
    this.#replicaOf = replicaOf;
  }

  splitOf(shardId: ShardId): ReturnType<ObjectShardSplitter["splitOf"]> {
    const split = this.#machineOf(shardId)?.split;
    if (split === undefined) return undefined;
    const { splitId, children } = split;
    const stored = split.awaitedPart > 0 ? "incomplete" : (SPLIT_PHASES[split.phase] ?? "open");
    const phase = isPreparingSplit(split, splitId) ? "preparing" : stored;
    return { splitId, phase, childIndex: childIndexOf(split), ...(children.length > 0 && { children }) };
  }

  backlogOf(shardId: ShardId): string | undefined {
    return this.#machineOf(shardId) && this.#replicaOf(shardId).backlog();
  }

  async prepare(shardId: ShardId, splitId: number): Promise<void> {
    if (splitId <= (this.#machineOf(shardId)?.split.splitId ?? splitId)) return;
    const { port } = this.#replicaOf(shardId);
    if (shardSupports(port.level(), "splitsPrepare")) await commitEntry(port, encodePrepareEntry(splitId));
  }

  prepareSnapshot(shardId: ShardId): unknown {
    const machine = this.#machineOf(shardId);
    return machine?.preparation?.takeView() ?? machine?.prepareSnapshot();
  }

  async *childPayload(
    payload: Chunks,
    request: { readonly parentShardId: ShardId; readonly splitId: number },
    child: Pick<NewChild, "shardId" | "firstSlot" | "lastSlot">,
  ): Chunks {
    const { shardId, firstSlot, lastSlot } = child;
    const preparation = this.#machineOf(request.parentShardId)?.preparation;
    const rows = new ChildRows((slot) => firstSlot <= slot && slot <= lastSlot);
    yield* deriveChildSnapshot(payload, { splitId: request.splitId, rows, nextStep: this.#nextStep });
    if (preparation !== undefined) this.#children.getOrInsert(preparation, []).push({ shardId, rows });
  }

  checkPrepared(shardId: ShardId): void {
    const machine = this.#machineOf(shardId);
    if (machine !== undefined && machine.split.preparedIndex > 0) this.#preparedBy(machine);
  }

  async completeChildren(shardId: ShardId): Promise<void> {
    const parent = this.#machineOf(shardId);
    if (parent?.split.phase !== SplitPhase.Sealed || parent.split.preparedIndex === 0) return;
    if (parent.split.sealedIndex > childIndexOf(parent.split))
      throw new OpError(
        "DL_ERR_INVALID_OPERATION",
        `shard ${shardId} had too many writes while its split was prepared`,
      );
    const { preparation, children } = this.#preparedBy(parent);
    const complete = async (child: PreparedChild): Promise<void> => {
      child.parts ??= this.#collect(shardId, preparation, childChanges(parent, preparation, child.rows));
      const [parts, { port }] = [await child.parts, this.#replicaOf(child.shardId)];
      for (const part of parts.slice((port.machine.split.awaitedPart || Number.POSITIVE_INFINITY) - 1))
        await commitEntry(port, part);
    };
    await Promise.all(children.map(complete));
  }

  /** Builds the entries in slices. Between two of them the split may end, or the replica may stop. */
  async #collect(
    shardId: ShardId,
    preparation: SplitPreparation,
    entries: Iterator<Uint8Array>,
  ): Promise<Uint8Array[]> {
    for (const parts: Uint8Array[] = []; ; await this.#nextStep()) {
      const parent = this.#machineOf(shardId);
      if (parent?.preparation !== preparation) throw new OpError("DL_ERR_CANCELED", "the split has ended");
      const { done, value } = parent.lookup(() => entries.next()) as IteratorResult<Uint8Array>;
      if (done) return parts;
      parts.push(value);
    }
  }

  #preparedBy({ preparation, split }: BaseObjectMachine) {
    const children = preparation && this.#children.get(preparation);
    if (preparation !== undefined && children?.length === CHILDREN) return { preparation, children };
    throw new OpError("DL_ERR_INVALID_OPERATION", `the leader no longer has the state for split ${split.splitId}`);
  }

  #machineOf(shardId: ShardId): BaseObjectMachine | undefined {
    const machine = this.#host.machineOf(shardId);
    return machine instanceof BaseObjectMachine ? machine : undefined;
  }
}
