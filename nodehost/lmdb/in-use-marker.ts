/**
 * The marker file `in-use` exists while the LMDB beside it is open, so the next start can detect a crash. The marker's
 * length in bytes tells whether damaged pages may have caused the crash:
 *
 * - Length 0: damaged pages may have caused the crash, so the next start checks the LMDB before opening it.
 * - Length 1: the next start opens the LMDB immediately, and checks it in the background.
 *
 * Invariant: if damage crashes one start, the next start finds that damage. To ensure this, the length is 0 in two
 * periods:
 *
 * - After a crash, until the check of the LMDB has passed.
 * - During the first commit after the LMDB is opened. Only a commit reads the list of free pages, so damage in that
 *   list does not show any earlier.
 */
import { statSync, truncateSync } from "node:fs";
import { open, rm } from "node:fs/promises";
import { join } from "node:path";

/** The marker file that exists while an LMDB is open, and so tells the next start whether there was a crash. */
export class InUseMarker {
  /**
   * The state in which the previous process left the marker:
   * - "closed": there is no marker, so there was no crash.
   * - "suspect" (length 0): there was a crash, and damaged pages may have caused it.
   * - "trusted" (length 1): the LMDB needs a check, but may be opened first. Either there was a crash that is not
   *   attributed to damage, or the process stopped cleanly while a check was still due.
   */
  readonly found: "closed" | "suspect" | "trusted";
  readonly #directory: string;
  readonly #path: string;
  #length = 0;
  #isHealthy = false;
  #firstCommit: "due" | "running" | "done" = "due";

  constructor(directory: string) {
    this.#directory = directory;
    this.#path = join(directory, "in-use");
    const size = statSync(this.#path, { throwIfNoEntry: false })?.size;
    this.found = size === undefined ? "closed" : size === 1 ? "trusted" : "suspect";
  }

  /**
   * Creates the marker file durably. Call it before the first change is written to the LMDB. A power loss can damage
   * pages too, so the next start must find the marker even then.
   */
  async create(): Promise<void> {
    for (const [path, flags] of [
      [this.#path, "w"],
      [this.#directory, "r"],
    ] as const) {
      const file = await open(path, flags);
      await file.sync().finally(() => file.close());
    }
  }

  setHealthy(isHealthy: boolean): void {
    this.#isHealthy = isHealthy;
    this.#update();
  }

  onCommit(state: "running" | "done"): void {
    if (this.#firstCommit === "done") return;
    this.#firstCommit = state;
    this.#update();
  }

  /**
   * Removes the marker file, unless a check is still due: a clean stop must not skip that check. A clean stop is not a
   * crash either, so the marker then gets the length 1, and the next start runs the check in the background.
   */
  async close(isCheckDue: boolean): Promise<void> {
    if (isCheckDue) this.#setLength(1);
    else await rm(this.#path, { force: true });
  }

  #update(): void {
    this.#setLength(Number(this.#isHealthy && this.#firstCommit !== "running"));
  }

  /**
   * The state is stored as the marker file's length, because changing a length needs no space on a full disk. The
   * change needs no sync either, because even an unsynced length survives a crash of the process.
   */
  #setLength(length: number): void {
    try {
      if (length !== this.#length) truncateSync(this.#path, length);
      this.#length = length;
    } catch {
      // Ignore the error: whichever length the marker has, the LMDB is checked after a crash. The length only decides
      // when the check runs.
    }
  }
}
