/**
 * A build as its users have it: its `drumline` command, as a process or for single commands, and the exports of its
 * package.
 */
import { execFile } from "node:child_process";
import { createRequire } from "node:module";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { promisify } from "node:util";
import { childEnvironment, DrumlineProcess } from "../../deploy/cli/local/drumline-process.js";
import type { RecordedAnswers } from "./recording.js";

/** Uses the types of the present source, because the exports of a release must remain. */
export type Library = typeof import("../../nodehost/index.js");
export type Client = typeof import("../../shared/client/index.js");

/** URL of an export of the package in `home`, such as `drumline/client`. Throws if it has no such export. */
export function exportUrl(home: string, name: string): string {
  return pathToFileURL(createRequire(join(home, "package.json")).resolve(name)).href;
}

export class Build {
  readonly library: Library;
  readonly client: Client;
  readonly #program: string;
  /** Working directory of the command, with `drumline.yaml` and the logs. */
  readonly #cwd: string;
  readonly #running: DrumlineProcess[] = [];

  private constructor(exports: { library: Library; client: Client }, program: string, cwd: string) {
    this.library = exports.library;
    this.client = exports.client;
    this.#program = program;
    this.#cwd = cwd;
  }

  /** `home`: a built checkout, or the unpacked package with its dependencies. */
  static async open(home: string, cwd: string): Promise<Build> {
    const load = (name: string) => import(exportUrl(home, name));
    const exports = { library: await load("drumline"), client: await load("drumline/client") };
    return new Build(exports, join(home, "deploy", "drumline.cjs"), cwd);
  }

  /** Starts a process that runs until `stop`; resolves when it is ready. */
  async start(name: string, ...args: readonly string[]): Promise<DrumlineProcess> {
    const logPath = join(this.#cwd, `${name}.log`);
    const child = new DrumlineProcess({ name, args: [this.#program, ...args, "--json"], logPath, cwd: this.#cwd });
    this.#running.push(child);
    await child.ready();
    return child;
  }

  /** Runs one command; resolves to the last line of its output. */
  async command<T>(...args: readonly string[]): Promise<T> {
    const options = { cwd: this.#cwd, env: childEnvironment(), maxBuffer: 64 * 1024 * 1024 };
    const { stdout } = await promisify(execFile)(process.execPath, [this.#program, ...args, "--json"], options);
    return JSON.parse(stdout.trimEnd().split("\n").at(-1) ?? "");
  }

  /** The lists that a master returns: hosts, shards, operations and events. */
  async answers(...flags: readonly string[]): Promise<RecordedAnswers> {
    const [{ hosts }, { shards }, { operations }, { events }] = await Promise.all([
      this.command<Pick<RecordedAnswers, "hosts">>("host", "list", ...flags),
      this.command<Pick<RecordedAnswers, "shards">>("shard", "list", ...flags),
      this.command<Pick<RecordedAnswers, "operations">>("op", "list", "--all", ...flags),
      this.command<Pick<RecordedAnswers, "events">>("events", ...flags),
    ]);
    return { hosts, shards, operations, events };
  }

  /**
   * Stops the processes whose names begin with `kind`, the newest first. Throws if one does not end in an orderly way.
   */
  async stopAll(kind = ""): Promise<void> {
    for (const child of this.#running.filter(({ name }) => name.startsWith(kind)).reverse()) {
      this.#running.splice(this.#running.indexOf(child), 1);
      if (!(await child.stop(60_000))) throw new Error(`${child.name} did not stop in order, see ${child.logPath}`);
    }
  }
}
