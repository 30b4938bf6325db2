/**
 * Keeps the founding id and the ancestors of the deployment in the file `ancestry`, so that a host refuses the clients
 * of other deployments from its start on, even if no master answers. The file holds the message `Ancestry`.
 */
import { isDeepStrictEqual } from "node:util";
import { errorText } from "../../shared/errors.js";
import { type Ancestry, UNKNOWN_ANCESTRY } from "../../shared/types/deployment.js";
import { decodeAncestry, encodeAncestry } from "../../shared/wire/index.js";
import { type MessageFilePlace, readMessageFile, writeMessageFile } from "./message-file.js";

const FILE = "ancestry";

/** Receives the deployment's ancestry from the masters, and stores it. */
export class AncestryStore {
  readonly #place: MessageFilePlace;
  #current = UNKNOWN_ANCESTRY;
  #stored = UNKNOWN_ANCESTRY;
  #storing: Promise<void> | undefined;
  #isClosed = false;

  constructor(place: MessageFilePlace) {
    this.#place = place;
  }

  get current(): Ancestry {
    return this.#current;
  }

  /** Reads the stored ancestry. Throws DL_ERR_LOGDB_CORRUPT if the file is damaged. */
  async open(): Promise<void> {
    const message = await readMessageFile(this.#place, FILE);
    if (message !== undefined) this.#current = this.#stored = decodeAncestry(message);
  }

  /** Takes the ancestry from the reply to a report. If it cannot be stored, the next reply tries again. */
  learn(ancestry: Ancestry): void {
    this.#current = ancestry;
    if (this.#isClosed || isDeepStrictEqual(ancestry, this.#stored)) return;
    this.#storing ??= this.#store(ancestry).finally(() => {
      this.#storing = undefined;
    });
  }

  /** Resolves when nothing writes to the directory any more. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#storing;
  }

  async #store(ancestry: Ancestry): Promise<void> {
    try {
      await writeMessageFile(this.#place, FILE, encodeAncestry(ancestry));
      this.#stored = ancestry;
    } catch (error) {
      this.#place.env.logger.debug({ error: errorText(error) }, "the ancestry of the deployment is not stored");
    }
  }
}
