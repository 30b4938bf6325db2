/**
 * Simulates a user with several terminals: runs `drumline` commands in one directory, some of which keep running. Uses
 * no IPC channel, and --json only if given, so that the commands behave as documented.
 */
import { type ChildProcess, execFile, spawn } from "node:child_process";
import { ClusterFailure, type Deadline } from "../../deploy/cli/local/deadline.js";
import { childEnvironment } from "../../deploy/cli/local/drumline-process.js";
import { DRUMLINE } from "./end-to-end.js";
import { HANG_MS } from "./wait.js";

/** Interval for polling with a command; long, because each command starts a process. */
export const TYPED = { everyMs: 500 };

export interface Answer {
  readonly code: number;
  readonly stdout: string;
  readonly stderr: string;
}

/** A command that keeps running. */
export class OpenCommand {
  readonly exited: Promise<number | null>;
  readonly #child: ChildProcess;
  output = "";

  constructor(child: ChildProcess) {
    this.#child = child;
    const gather = (text: string): void => {
      this.output += text;
    };
    child.stdout?.setEncoding("utf8").on("data", gather);
    child.stderr?.setEncoding("utf8").on("data", gather);
    this.exited = new Promise((resolve) => child.once("close", resolve));
  }

  get running(): boolean {
    return this.#child.exitCode === null && this.#child.signalCode === null;
  }

  signal(signal: NodeJS.Signals): void {
    this.#child.kill(signal);
  }

  /** Waits until the command prints that it is ready. */
  async ready(limit: Deadline): Promise<void> {
    await limit.until("it says that it is ready", () => {
      if (/\bready\b/.test(this.output)) return true;
      if (!this.running) throw new ClusterFailure(`it ended before it was ready: ${this.output}`);
      throw new Error(`so far: ${this.output}`);
    });
  }
}

export class Terminals {
  readonly #dir: string;
  readonly #open: OpenCommand[] = [];

  constructor(dir: string) {
    this.#dir = dir;
  }

  /** Starts `drumline <words>` in a new terminal. */
  open(words: string): OpenCommand {
    const child = spawn(process.execPath, [DRUMLINE, ...words.split(" ")], {
      cwd: this.#dir,
      env: childEnvironment(),
      stdio: ["ignore", "pipe", "pipe"],
    });
    const command = new OpenCommand(child);
    this.#open.push(command);
    return command;
  }

  /** Runs `drumline <words>` to its end. */
  run(words: string): Promise<Answer> {
    const options = { cwd: this.#dir, env: childEnvironment(), timeout: HANG_MS };
    return new Promise((resolve) => {
      execFile(process.execPath, [DRUMLINE, ...words.split(" ")], options, (error, stdout, stderr) => {
        const code = error === null ? 0 : typeof error.code === "number" ? error.code : -1;
        resolve({ code, stdout, stderr });
      });
    });
  }

  /** Ends all running commands with SIGTERM, and after 10 seconds with SIGKILL. */
  async close(): Promise<void> {
    const open = this.#open.filter((command) => command.running);
    for (const command of open) command.signal("SIGTERM");
    const timer = setTimeout(() => {
      for (const command of open) command.signal("SIGKILL");
    }, 10_000);
    await Promise.all(open.map((command) => command.exited));
    clearTimeout(timer);
  }
}
