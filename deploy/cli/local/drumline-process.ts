/**
 * A child process that runs the CLI, with its log in a file. The child has an IPC channel, so that it exits when its
 * parent ends for any reason. The child also has its own process group, so that Ctrl-C reaches only the parent, which
 * shuts its children down gracefully and in the right order.
 */
import { type ChildProcess, spawn } from "node:child_process";
import { closeSync, existsSync, openSync, readFileSync, writeSync } from "node:fs";
import { parseFields } from "../../../shared/input/fields.js";
import { readLines } from "../common/read-lines.js";
import { ClusterFailure } from "./deadline.js";

/** How to start a `DrumlineProcess`. */
export interface ProcessOptions {
  /** Name for messages and the log, for example "master-1". */
  readonly name: string;
  /** Arguments for Node: [<path of main.js or drumline.cjs>, command, …]. */
  readonly args: readonly string[];
  readonly logPath: string;
  readonly cwd?: string;
  readonly readyLimitMs?: number;
  /** Variables that the child gets in addition to the parent's environment. */
  readonly env?: Readonly<Record<string, string>>;
  /** Called for every line on stdout. */
  readonly onLine?: (line: string) => void;
  /** Called for every line on stdout and on stderr. */
  readonly onOutput?: ((line: ProcessOutputLine) => void) | undefined;
}

/** One line of output from the child process called `name`. */
export interface ProcessOutputLine {
  readonly name: string;
  readonly stream: "stdout" | "stderr";
  readonly text: string;
}

/**
 * Content of the line `{"event":"ready",…}`, which a child process prints when it has started. Missing fields are
 * empty.
 */
export interface ReadyLine {
  readonly raftAddress: string;
  readonly apiAddress: string;
  readonly httpAddress: string;
  readonly url: string;
  readonly hostId: string;
}

/** How a child process has ended: its exit code, or the signal that killed it. */
export interface ExitState {
  readonly code: number | null;
  readonly signal: NodeJS.Signals | null;
}

/**
 * Timeout for the ready line. It only matters for a process that hangs, because an early exit is detected immediately.
 */
const READY_LIMIT_MS = 120_000;
const KILL_AFTER_MS = 8_000;

/** A child process that runs a `drumline` command, such as a master or host, with its log in a file. */
export class DrumlineProcess {
  readonly name: string;
  readonly logPath: string;
  readonly exited: Promise<ExitState>;
  readonly #child: ChildProcess;
  readonly #ready: Promise<ReadyLine>;
  #exit: ExitState | undefined;

  constructor(options: ProcessOptions) {
    this.name = options.name;
    this.logPath = options.logPath;
    const log = openSync(options.logPath, "a");
    const cwd = options.cwd === undefined ? {} : { cwd: options.cwd };
    this.#child = spawn(process.execPath, [...options.args], {
      stdio: ["ignore", "pipe", options.onOutput === undefined ? log : "pipe", "ipc"],
      env: { ...childEnvironment(), ...options.env },
      detached: true,
      ...cwd,
    });
    writeSync(log, `${JSON.stringify({ event: "spawned", name: options.name, pid: this.pid })}\n`);
    this.exited = new Promise((resolve) => {
      const end = (code: number | null, signal: NodeJS.Signals | null): void => {
        this.#exit ??= { code, signal };
        resolve(this.#exit);
      };
      this.#child.once("exit", end);
      this.#child.once("error", () => end(null, null));
    });
    this.#ready = this.#awaitReady(log, options);
    this.#ready.catch(() => {}); // handled by callers of `ready`
  }

  get pid(): number {
    return this.#child.pid ?? 0;
  }

  get running(): boolean {
    return this.#exit === undefined;
  }

  /**
   * Resolves to the process's ready line. Rejects with ClusterFailure if the process exits or prints no such line in
   * time.
   */
  ready(): Promise<ReadyLine> {
    return this.#ready;
  }

  /** Sends SIGKILL, which simulates a power failure for the child process. */
  async kill(): Promise<void> {
    if (this.running) this.#child.kill("SIGKILL");
    await this.exited;
  }

  signal(signal: NodeJS.Signals): void {
    if (this.running) this.#child.kill(signal);
  }

  /** Sends SIGTERM, and SIGKILL after `killAfterMs`. Resolves to true if the process shut down gracefully. */
  async stop(killAfterMs = KILL_AFTER_MS): Promise<boolean> {
    if (!this.running) return true;
    this.#child.kill("SIGTERM");
    const timer = setTimeout(() => this.#child.kill("SIGKILL"), killAfterMs);
    const { code } = await this.exited;
    clearTimeout(timer);
    return code === 0;
  }

  #awaitReady(log: number, options: ProcessOptions): Promise<ReadyLine> {
    const { name, readyLimitMs: limitMs = READY_LIMIT_MS, onLine, onOutput } = options;
    return new Promise((resolve, reject) => {
      const fail = (what: string): void => reject(new ClusterFailure(`${this.name} ${what}${this.#lastLogLines()}`));
      const timer = setTimeout(() => fail(`printed nothing within ${limitMs / 1000} s`), limitMs);
      void this.exited.then(({ code, signal }) => {
        clearTimeout(timer);
        fail(`exited before it was ready (${signal ?? `exit code ${code}`})`);
      });
      const take = (stream: ProcessOutputLine["stream"], text: string): void => {
        writeSync(log, `${text}\n`);
        onOutput?.({ name, stream, text });
        if (stream !== "stdout") return;
        onLine?.(text);
        const ready = parseReadyLine(text);
        if (ready === undefined) return;
        clearTimeout(timer);
        resolve(ready);
      };
      const reading = (["stdout", "stderr"] as const).map((stream) => {
        const input = this.#child[stream];
        return input && readLines(input, (text) => take(stream, text));
      });
      void Promise.all(reading).then(() => closeSync(log));
    });
  }

  /** The last lines of the log, which explain why the process did not start. */
  #lastLogLines(): string {
    if (!existsSync(this.logPath)) return "";
    const lines = readFileSync(this.logPath, "utf8").trimEnd().split("\n");
    const last = lines.slice(-3).join("\n  ");
    return last === "" ? "" : `:\n  ${last}`;
  }
}

/** Parses the line `{"event":"ready",…}`. Returns undefined for all other lines. */
export function parseReadyLine(line: string): ReadyLine | undefined {
  const fields = parseFields(line);
  if (fields["event"] !== "ready") return undefined;
  const text = (key: string): string => {
    const found = fields[key];
    return typeof found === "string" ? found : "";
  };
  return {
    raftAddress: text("raftAddress"),
    apiAddress: text("apiAddress"),
    httpAddress: text("httpAddress"),
    url: text("url"),
    hostId: text("hostId"),
  };
}

/**
 * Returns the environment for a child process. It omits the parent's Drumline settings, and includes the variables that
 * must be set before Node starts.
 */
export function childEnvironment(): NodeJS.ProcessEnv {
  const env: NodeJS.ProcessEnv = { ...process.env, UV_THREADPOOL_SIZE: "16" };
  delete env["NODE_TEST_CONTEXT"];
  for (const name of Object.keys(env)) if (name.startsWith("DRUMLINE_")) delete env[name];
  return env;
}
