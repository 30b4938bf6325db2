/**
 * Queues the proposals of one replica until its next step, and packs them into blocks: in order, as large as allowed,
 * and each membership change in a block of its own.
 *
 * Invariant: the sequence numbers in a block have no gaps, because a dropped block is reported as (first sequence,
 * count).
 */

import { EMPTY_LIST, pushOrCreate } from "../../../shared/collections/lazy-list.js";
import type { OpError } from "../../../shared/errors.js";
import { LIMITS } from "../../../shared/limits.js";
import { type BlockBody, type BlockBuilder, EntryType } from "../../../shared/raft/block.js";
import { compressBlockBody } from "../../../shared/raft/compressed-block.js";
import type { RequestKey } from "../../../shared/types/ids.js";
import { compress, witnessHasNoDataError } from "../../rsm/index.js";
import type { FullReplicaConfig } from "../ports/config.js";
import type { QueuedProposal } from "./requests.js";

/**
 * Returns an error if a witness is asked to propose anything but a membership change. A witness applies only membership
 * changes, so it would never learn the outcome of any other proposal.
 */
export function checkWitnessProposal(config: FullReplicaConfig, type: EntryType): OpError | undefined {
  const answers = !config.isWitness || type === EntryType.ConfigChange;
  return answers ? undefined : witnessHasNoDataError(config.shardId, config.replicaId);
}

/** Compressing smaller blocks is not worth the time. */
const COMPRESS_BYTES_MIN = 256;

/** Returns the function that compresses the blocks of the shard; undefined if they stay uncompressed. */
export function blockCompressorFor(
  config: Pick<FullReplicaConfig, "entryCompression">,
): ((body: BlockBody) => BlockBody) | undefined {
  if (config.entryCompression === "none") return undefined;
  return (body) => (body.bytes.length < COMPRESS_BYTES_MIN ? body : compressBlockBody(body, compress));
}

function asItIs(body: BlockBody): BlockBody {
  return body;
}

/** Collects the proposals of one replica, and packs them into blocks of entries for the Raft core. */
export class ProposalQueue {
  /** Shared by all replicas of the host. Empty before and after `pack`. */
  readonly #builder: BlockBuilder;
  readonly #form: (body: BlockBody) => BlockBody;
  #queue: readonly QueuedProposal[] = EMPTY_LIST;
  #bytes = 0;

  /** `form` converts each block before it is proposed. By default blocks stay unchanged. */
  constructor(builder: BlockBuilder, form: (body: BlockBody) => BlockBody = asItIs) {
    this.#builder = builder;
    this.#form = form;
  }

  get waits(): boolean {
    return this.#queue.length > 0;
  }

  /** Size of the queued commands. */
  get bytes(): number {
    return this.#bytes;
  }

  add(proposal: QueuedProposal): void {
    for (const command of proposal.commands) this.#bytes += command.length;
    this.#queue = pushOrCreate(this.#queue, proposal);
  }

  clear(): void {
    this.#queue = EMPTY_LIST;
    this.#bytes = 0;
  }

  /**
   * Packs all queued proposals into blocks and passes them to `propose`. Skips requests that have already ended, and
   * those for which `admit` returns false.
   */
  pack(
    keyOf: (sequence: number) => RequestKey,
    propose: (body: BlockBody) => void,
    admit?: (proposal: QueuedProposal) => boolean,
  ): void {
    if (this.#queue.length === 0) return;
    const queue = this.#queue;
    this.clear();
    const builder = this.#builder;
    const flush = (): void => {
      if (builder.count > 0) propose(this.#form(builder.finish()));
    };
    for (const proposal of queue) {
      const { request, type, firstSequence, commands, session } = proposal;
      if (request.settled || admit?.(proposal) === false) {
        flush();
        continue;
      }
      request.handedOver = true;
      const alone = type === EntryType.ConfigChange;
      if (alone) flush();
      let sequence = firstSequence;
      for (const command of commands) {
        const full =
          builder.count >= LIMITS.blockEntriesMax || builder.byteLength + command.length > LIMITS.blockBytesMax;
        if (full) flush();
        if (builder.count === 0) builder.add(type, keyOf(sequence), command, session);
        else builder.addNext(type, command, session);
        sequence += 1;
      }
      if (alone) flush();
    }
    flush();
  }
}
