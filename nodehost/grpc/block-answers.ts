/**
 * Collects the answers to one block, which is a batch of object calls in one message (shared/objects/call-block.ts).
 * The answers of one event loop iteration are packed into one buffer and sent together. An error or a large answer is
 * sent separately, like the answer to a single call. No call waits for another call.
 *
 * Invariant: the bytes of the block count against the memory limit until its last call is answered, and the bytes of an
 * answer count until it is sent.
 */
import { createAnswerWriter, PACKABLE_PAYLOAD_BYTES_MAX, packAnswer } from "../../shared/objects/call-block.js";
import type { BatchCallRef, CallBatch, ObjectAnswer, ObjectCall } from "../../shared/objects/port.js";
import type { ValueWriter } from "../../shared/objects/value.js";
import type { ShardId, TimeMs } from "../../shared/types/ids.js";
import type { CallMemoryAccount } from "../../shared/wire/call-memory.js";
import type { Sent } from "../../shared/wire/index.js";

/** The call stream on which a block (a batch of object calls) has arrived. */
export interface CallBlockStream {
  /** Queues an answer that completes `calls` calls. */
  queue(answer: Sent.Answer, memory: CallMemoryAccount, calls: number): void;
  /**
   * Called when the block has begun to pack answers into a shared buffer. The stream must call the block's `flush`
   * before it queues or sends any other answer.
   */
  onPacked(block: BlockAnswers): void;
  /** Records the latency of answered calls. */
  onAnswered(shardId: ShardId, sinceMs: TimeMs, calls: number): void;
  errorOf(error: unknown): Sent.ErrorDetail;
}

/** A received block of calls: its stream, its id in that stream, and the time at which the block was started. */
export interface ReceivedCallBlock {
  readonly stream: CallBlockStream;
  readonly id: number;
  readonly sinceMs: TimeMs;
  /** Counts the bytes of the block against the memory limit. */
  readonly memory: CallMemoryAccount;
}

/** The decoded calls of a block, with their shard and timeout. */
export interface CallBlockContent {
  readonly shardId: ShardId;
  readonly calls: readonly ObjectCall[];
  readonly timeoutMs: number | undefined;
  leader(): { readonly leaderReplicaId: number; readonly leaderTerm: number };
}

/** Collects the answers to one block (a batch of object calls), and packs the small ones into shared messages. */
export class BlockAnswers implements CallBatch {
  readonly shardId: ShardId;
  readonly calls: readonly ObjectCall[];
  readonly timeoutMs: number | undefined;
  readonly #block: ReceivedCallBlock;
  readonly #leader: CallBlockContent["leader"];
  #open: number;
  /** The answers that wait for `flush`. */
  #packed: { readonly writer: ValueWriter; readonly memory: CallMemoryAccount; count: number } | undefined;

  constructor(block: ReceivedCallBlock, { shardId, calls, timeoutMs, leader }: CallBlockContent) {
    this.shardId = shardId;
    this.calls = calls;
    this.timeoutMs = timeoutMs;
    this.#block = block;
    this.#leader = leader;
    this.#open = calls.length;
  }

  answer(position: number, answer: ObjectAnswer): void {
    if (answer.value.length <= PACKABLE_PAYLOAD_BYTES_MAX) this.#pack(position, answer);
    else this.#sendAlone(position, answer, this.#block.memory.sibling());
  }

  fail(position: number, error: unknown): void {
    const { stream, id, memory } = this.#block;
    stream.queue({ id, position: position + 1, error: stream.errorOf(error) }, memory.sibling(), 1);
    this.#onEnded();
  }

  failAll(error: unknown): void {
    const { stream, id, memory } = this.#block;
    stream.queue({ id, error: stream.errorOf(error) }, memory, this.calls.length);
  }

  async lookUp<Query extends BatchCallRef>(
    queries: Iterable<Query>,
    find: (query: Query) => ObjectAnswer | undefined,
  ): Promise<void> {
    for (const query of queries) {
      const { position } = query;
      const memory = this.#block.memory.sibling();
      while (memory.nextTurn !== undefined) await memory.nextTurn;
      let answer: ObjectAnswer | undefined;
      try {
        memory.beginLookUp();
        answer = find(query);
        memory.endLookUp(answer?.value.length ?? 0);
      } catch (error) {
        this.fail(position, error);
        continue;
      }
      if (answer === undefined) memory.end();
      else if (answer.value.length > PACKABLE_PAYLOAD_BYTES_MAX) this.#sendAlone(position, answer, memory);
      else {
        memory.end();
        this.#pack(position, answer);
      }
    }
  }

  /** Queues the packed answers. */
  flush(): void {
    if (this.#packed === undefined) return;
    const { writer, memory, count } = this.#packed;
    const { stream, id, sinceMs } = this.#block;
    const { leaderReplicaId, leaderTerm } = this.#leader();
    this.#packed = undefined;
    stream.onAnswered(this.shardId, sinceMs, count);
    stream.queue({ id, objectBlock: { answers: writer.finish(), leaderReplicaId, leaderTerm } }, memory, count);
  }

  #pack(position: number, answer: ObjectAnswer): void {
    this.#packed ??= { writer: createAnswerWriter(this.#open), memory: this.#block.memory.sibling(), count: 0 };
    const packed = this.#packed;
    packAnswer(packed.writer, position, answer);
    packed.count += 1;
    packed.memory.setAnswer(packed.writer.length);
    this.#onEnded();
    if (packed.count === 1) this.#block.stream.onPacked(this);
  }

  #sendAlone(position: number, { value, refusal = "", index }: ObjectAnswer, memory: CallMemoryAccount): void {
    const { stream, id, sinceMs } = this.#block;
    try {
      memory.takeAnswer(value.length);
    } catch (error) {
      this.fail(position, error);
      return;
    }
    stream.onAnswered(this.shardId, sinceMs, 1);
    stream.queue({ id, position: position + 1, objectCall: { value, refusal, index, ...this.#leader() } }, memory, 1);
    this.#onEnded();
  }

  #onEnded(): void {
    this.#open -= 1;
    if (this.#open === 0) this.#block.memory.end();
  }
}
