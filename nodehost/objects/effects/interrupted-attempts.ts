/**
 * When a host stops, it interrupts its running effect attempts, and requeues them through the log so that they do not
 * count as failed. That is impossible if their shard has no quorum, as when all hosts are stopped together. This module
 * then saves the attempts in a file, and the host requeues them after its next start.
 *
 * The file is only a hint. Without the file, the attempts count as failed, like the attempts of a crashed host. An item
 * in the file takes effect only if the shard still has exactly the attempt that the item names.
 *
 * The file is JSON: an array of [shard, replica, task, number of the attempt, id of the effect].
 */
import { join } from "node:path";
import type { Logger } from "../../../shared/env/env.js";
import { errorText } from "../../../shared/errors.js";
import { type Files, readWholeFile } from "../../../shared/files/port.js";
import type { ShardId } from "../../../shared/types/ids.js";

const FILE = "handed-back.json";
const FILE_BYTES_MAX = 16 * 1024 * 1024;

/**
 * An effect attempt that a planned stop has interrupted, and that must be requeued in the log. `label` is the effect's
 * id.
 */
export type InterruptedAttempt = readonly [
  shardId: ShardId,
  replicaId: number,
  taskId: number,
  attempt: number,
  label: string,
];

/**
 * A file with the effect attempts that a stopping host could not requeue through the log. The host requeues them after
 * its next start.
 */
export class InterruptedAttempts {
  readonly #files: Files;
  readonly #path: string;
  readonly #logger: Logger;
  readonly #loaded: Promise<void>;
  #items: readonly InterruptedAttempt[] = [];

  constructor(files: Files, directory: string, logger: Logger) {
    this.#files = files;
    this.#path = join(directory, FILE);
    this.#logger = logger;
    this.#loaded = this.#load().catch(this.#warn);
  }

  async of(shardId: ShardId): Promise<readonly InterruptedAttempt[]> {
    await this.#loaded;
    return this.#items.filter(([id]) => id === shardId);
  }

  add(items: readonly InterruptedAttempt[]): void {
    this.#items = this.#items.concat(items);
  }

  forget(items: readonly InterruptedAttempt[]): void {
    const sent = new Set(items);
    this.#items = this.#items.filter((item) => !sent.has(item));
  }

  /** Writes the items to the file, for the next start. Never rejects. */
  async save(): Promise<void> {
    await this.#loaded;
    if (this.#items.length > 0) await this.#write().catch(this.#warn);
  }

  async #write(): Promise<void> {
    await this.#files.remove(this.#path);
    const handle = await this.#files.open(this.#path, { create: true });
    try {
      await handle.write(Buffer.from(JSON.stringify(this.#items)), 0);
    } finally {
      await handle.close();
    }
  }

  async #load(): Promise<void> {
    if (!(await this.#files.exists(this.#path))) return;
    const bytes = await readWholeFile(this.#files, this.#path);
    await this.#files.remove(this.#path);
    this.add(parseInterruptedAttempts(bytes));
  }

  readonly #warn = (error: unknown): void => {
    const text = "attempts of effects that a stop has requeued cannot be kept on disk, so they count as failed";
    this.#logger.warn({ file: this.#path, error: errorText(error) }, text);
  };
}

/** Parses the file of unsent requeues. Throws a SyntaxError if it is invalid. */
export function parseInterruptedAttempts(bytes: Uint8Array): readonly InterruptedAttempt[] {
  const items: unknown = bytes.length > FILE_BYTES_MAX ? undefined : JSON.parse(Buffer.from(bytes).toString());
  if (Array.isArray(items) && items.every(isRequeue)) return items;
  throw new SyntaxError("the file is not a list of attempts");
}

function isRequeue(item: unknown): item is InterruptedAttempt {
  if (!Array.isArray(item) || item.length !== 5 || typeof item[4] !== "string") return false;
  return item.slice(0, 4).every((number) => Number.isSafeInteger(number) && number > 0);
}
