/**
 * Stores the addresses of hosts, learned from handshakes and from the masters' registry. The addresses are durable, so
 * that a restarted host finds its peers without a master. The address of a host's highest incarnation wins, so
 * addresses may change.
 */
import * as path from "node:path";
import type { Logger } from "../../shared/env/env.js";
import { errorText } from "../../shared/errors.js";
import { type Files, readWholeFile } from "../../shared/files/port.js";
import { fieldsOf } from "../../shared/input/fields.js";
import type { HostId, Target } from "../../shared/types/ids.js";
import type { AddressBook } from "../transport/port.js";
import { isHostId, replaceFileDurably } from "./host-dir.js";

interface Place {
  readonly raftAddress: string;
  readonly incarnation: number;
}

const FILE = "addresses.json";

/** Maps host ids to Raft addresses, and stores the map in the data directory. */
export class DurableAddressBook implements AddressBook {
  readonly #files: Files;
  readonly #directory: string;
  readonly #logger: Logger;
  readonly #places = new Map<HostId, Place>();
  #writing: Promise<void> | undefined;
  #dirty = false;
  /** The error of the last write, if it failed. */
  #failure: unknown;

  constructor(files: Files, directory: string, logger: Logger) {
    this.#files = files;
    this.#directory = directory;
    this.#logger = logger;
  }

  /** Reads the stored addresses. A damaged file is not an error: the addresses are learned again. */
  async open(): Promise<void> {
    const file = path.join(this.#directory, FILE);
    if (!(await this.#files.exists(file))) return;
    try {
      const parsed: unknown = JSON.parse(Buffer.from(await readWholeFile(this.#files, file)).toString("utf8"));
      for (const [hostId, place] of Object.entries(fieldsOf(parsed))) this.#take(hostId, place);
    } catch (error) {
      this.#logger.warn({ file, error: errorText(error) }, "cannot read the address book; rebuilding it");
    }
  }

  resolve(target: Target): string | undefined {
    // The transport calls this whenever it flushes messages, so try the map before the slower `isHostId` test.
    return this.#places.get(target)?.raftAddress ?? (isHostId(target) ? undefined : target);
  }

  learn(hostId: HostId, raftAddress: string, incarnation: number): void {
    const known = this.#places.get(hostId);
    if (known !== undefined && known.incarnation > incarnation) return;
    if (known?.raftAddress === raftAddress && known.incarnation === incarnation) return;
    this.#places.set(hostId, { raftAddress, incarnation });
    if (known?.raftAddress !== raftAddress) this.#save();
  }

  /** Repeats a write that has failed. Rejects with DL_ERR_DISK_FULL or DL_ERR_STORAGE_FAILED. */
  async sync(): Promise<void> {
    if (this.#failure !== undefined) this.#save();
    await this.#writing;
    if (this.#failure !== undefined) throw this.#failure;
  }

  /** Waits for the write in progress. */
  async close(): Promise<void> {
    await this.#writing;
  }

  #take(hostId: string, place: unknown): void {
    if (!isHostId(hostId)) return;
    const { raftAddress, incarnation } = fieldsOf(place);
    if (typeof raftAddress !== "string" || typeof incarnation !== "number") return;
    this.#places.set(hostId, { raftAddress, incarnation });
  }

  #save(): void {
    this.#dirty = true;
    this.#writing ??= this.#write();
  }

  /**
   * Writes the file repeatedly, until it contains all changes. After a failed write, the next change writes everything
   * again.
   */
  async #write(): Promise<void> {
    try {
      while (this.#dirty) {
        this.#dirty = false;
        const text = `${JSON.stringify(Object.fromEntries(this.#places), null, 2)}\n`;
        await replaceFileDurably(this.#files, this.#directory, FILE, Buffer.from(text));
      }
      this.#failure = undefined;
    } catch (error) {
      this.#failure = error;
      this.#logger.warn({ error: errorText(error) }, "could not write the address book");
    } finally {
      // Reset this synchronously when the loop ends, so that any later change starts a new write.
      this.#writing = undefined;
    }
  }
}
