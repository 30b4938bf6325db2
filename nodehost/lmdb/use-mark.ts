/**
 * The file `in-use` exists while the LMDB beside it is open, so it tells the next start of a crash. Its length tells
 * whether damaged pages may have been the cause:
 *
 *   0  They may, so the next start checks the file before it opens it. Versions before 0.7 do that at any length.
 *   1  The next start opens the file at once, and checks it in the background.
 *
 * Invariant: the length is 0 until the check after a crash has passed, and during the first commit, because only a
 * commit reads the list of free pages. So damage that crashes a start is found by the next one.
 */
import { statSync, truncateSync } from "node:fs";
import { open, rm } from "node:fs/promises";
import { join } from "node:path";

export class UseMark {
  /** How the last process has left the file. */
  readonly found: "closed" | "suspect" | "trusted";
  readonly #directory: string;
  readonly #path: string;
  #length = 0;
  #isSound = false;
  #firstCommit: "due" | "running" | "done" = "due";

  constructor(directory: string) {
    this.#directory = directory;
    this.#path = join(directory, "in-use");
    const size = statSync(this.#path, { throwIfNoEntry: false })?.size;
    this.found = size === undefined ? "closed" : size === 1 ? "trusted" : "suspect";
  }

  /** Must be durable before the first change is written, because a power loss can damage pages too. */
  async create(): Promise<void> {
    for (const [path, flags] of [
      [this.#path, "w"],
      [this.#directory, "r"],
    ] as const) {
      const file = await open(path, flags);
      await file.sync().finally(() => file.close());
    }
  }

  setSound(isSound: boolean): void {
    this.#isSound = isSound;
    this.#update();
  }

  onCommit(state: "running" | "done"): void {
    if (this.#firstCommit === "done") return;
    this.#firstCommit = state;
    this.#update();
  }

  /** A stop does not spare the file a check that is due. It is no crash either, so that check stays in the background. */
  async close(isCheckDue: boolean): Promise<void> {
    if (isCheckDue) this.#setLength(1);
    else await rm(this.#path, { force: true });
  }

  #update(): void {
    this.#setLength(Number(this.#isSound && this.#firstCommit !== "running"));
  }

  /** A length needs no space on a full disk. It needs no flush either, since the crash of a process does not lose it. */
  #setLength(length: number): void {
    try {
      if (length !== this.#length) truncateSync(this.#path, length);
      this.#length = length;
    } catch {
      // The file is checked after a crash with either length.
    }
  }
}
