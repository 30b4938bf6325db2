/** The layout of `<release>/feed/`, which record-feed.ts writes and recorded-feed.e2e.test.ts opens. */

import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { childEnvironment } from "../../deploy/cli/local/drumline-process.js";
import type { ChangeBatch, ObjectRecord } from "../../nodehost/objects.js";
import { eventually } from "../kit/wait.js";
import { recordingFolder } from "./pack.js";

/** Each has a tarball with `data/` (the directory of `open`), `archive/` and `answers.json`. */
export const STORAGES = ["memory", "disk"] as const;

export const feedFolder = (release: string): string => join(recordingFolder(release), "feed");

/** What the release itself answered. */
export interface FeedAnswers {
  /** The batches that each reader had applied when it stopped. Its cursor is in the last one. */
  readonly readers: Readonly<Record<"listing" | "beforeSplit" | "beforeSnapshot" | "caughtUp", readonly ChangeBatch[]>>;
  /** The final export, with revisions. */
  readonly records: readonly ObjectRecord[];
  /** A record whose object has changed since it was exported. */
  readonly outdated: ObjectRecord;
  /** The output of `object export --from archive` with these flags. */
  readonly archiveExports: readonly { readonly flags: readonly string[]; readonly records: readonly ObjectRecord[] }[];
  readonly changeLogBytesMax: number;
}

/** Nothing in the recording becomes due while it is tested. */
const FAR_FUTURE_MS = Date.UTC(2200, 0);

export function defineCart({ defineObject, collection }: typeof import("../../nodehost/objects.js")) {
  return defineObject("cart", {
    initial: () => ({ added: 0 }),
    collections: { items: collection<string>() },
    commands: {
      add({ state, collections }, item: string) {
        state.added += 1;
        collections.items.append(item);
      },
      drop: ({ collections }, key: number) => void collections.items.delete(key),
      clear: ({ collections }) => void collections.items.clear(),
      plan(context) {
        context.schedule("cleanup", FAR_FUTURE_MS, "clear");
        context.wakeAt(FAR_FUTURE_MS + 1);
        context.expireAt(FAR_FUTURE_MS + 2);
      },
      cancel: (context) => void context.unschedule("cleanup"),
      discard: (context) => context.remove(),
    },
    alarm() {},
  });
}

/** The `drumline` command of one build, run in the directory of a recording. */
export class FeedCommands {
  readonly #program: string;
  readonly #options: { cwd: string; env: NodeJS.ProcessEnv };

  constructor(home: string, cwd: string) {
    this.#program = join(home, "deploy", "drumline.cjs");
    this.#options = { cwd, env: childEnvironment() };
  }

  async run(...args: readonly string[]): Promise<string> {
    return (await promisify(execFile)(process.execPath, [this.#program, ...args], this.#options)).stdout;
  }

  async exportArchive(flags: readonly string[] = []): Promise<ObjectRecord[]> {
    const lines = (await this.run("object", "export", "main", "--from", "archive", ...flags)).trimEnd().split("\n");
    return lines.map((line) => JSON.parse(line));
  }

  /** Runs the archiver until a mark includes all writes so far, and ends it with `signal`. Resolves to a time after that mark. */
  async archive(master: string, signal: "SIGTERM" | "SIGKILL"): Promise<string> {
    const startMs = Date.now();
    const args = [this.#program, "object", "changes", "main", "--to", "archive", "--master", master];
    const child = spawn(process.execPath, args, { ...this.#options, stdio: ["ignore", "ignore", "inherit"] });
    const exited = once(child, "exit");
    try {
      await eventually("a new mark", () => this.#lastMarkMs() >= startMs, 120_000);
    } finally {
      child.kill(signal);
      await exited;
    }
    if (signal === "SIGTERM") assert.equal(child.exitCode, 0);
    return new Date().toISOString();
  }

  #lastMarkMs(): number {
    const text = readFileSync(join(this.#options.cwd, "archive", "last-mark.json"), "utf8");
    return Date.parse(JSON.parse(text).from);
  }
}
