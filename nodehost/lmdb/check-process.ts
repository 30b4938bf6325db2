/**
 * The child processes that check LMDB environments (live-reader.ts). Starting Node costs far more than checking a small
 * file, so a child waits a while for the next check.
 *
 * Invariant: a child is reused only after a check that passed. A check that does not pass settles only when its child
 * has exited.
 */
import { type ChildProcess, spawn } from "node:child_process";
import { Socket } from "node:net";
import { escapeJsonForDisplay } from "../../shared/codec/json-text.js";
import { LIMITS } from "../../shared/limits.js";
import type { LmdbCheckRequest } from "./live-reader.js";
import { findFirstErrorLine, type LmdbCheckResult, verdictOfChildExit } from "./walk.js";
import { LmdbCheckProgressLine } from "./walk-steps.js";

/** Only the end of the child's output is kept. */
const OUTPUT_LENGTH_MAX = 4_096;
const IDLE_MS = 5_000;

/** The idle child processes of a host, keyed by the path of the program that they run. */
export type IdleLmdbCheckProcesses = Map<string, LmdbCheckProcess>;

/** A child process that checks LMDB environments for damage, one at a time. It is reused after a check that passed. */
export class LmdbCheckProcess {
  readonly #idle: IdleLmdbCheckProcesses;
  readonly #program: string;
  readonly #child: ChildProcess;
  #stdout = "";
  #stderr = "";
  /** Kills the child when a check makes no progress, or when no further check comes. */
  #timer: NodeJS.Timeout | undefined;
  #settle: ((result: LmdbCheckResult) => void) | undefined;

  /** Takes the idle child for this program, if there is one. The caller must call the child's `check` immediately. */
  static takeIdle(idle: IdleLmdbCheckProcesses, program: string): LmdbCheckProcess | undefined {
    const found = idle.get(program);
    idle.delete(program);
    return found;
  }

  constructor(idle: IdleLmdbCheckProcesses, program: string, env: NodeJS.ProcessEnv) {
    this.#idle = idle;
    this.#program = program;
    const child: ChildProcess = spawn(process.execPath, [program], { env, windowsHide: true });
    this.#child = child;
    child.on("error", (error) => this.#onExit({ verdict: "notBegun", ended: error.message }));
    child.on("close", (code, signal) => {
      const ended = child.killed
        ? `no progress for ${LIMITS.lmdbWalkMs} ms`
        : (signal ?? findFirstErrorLine(this.#stderr));
      this.#onExit({ verdict: verdictOfChildExit(this.#stdout, { signal, code }), ended });
    });
    // The pipes may be missing: if the spawn failed for lack of file descriptors, the child has no pipes.
    child.stdout?.setEncoding("utf8").on("data", (text: string) => this.#onOutput(text));
    child.stderr?.setEncoding("utf8").on("data", (text: string) => {
      this.#stderr = (this.#stderr + text).slice(-OUTPUT_LENGTH_MAX);
    });
    // Ignore the error of writing a request to a child that has exited. The "close" event reports the exit.
    child.stdin?.on("error", () => {});
  }

  /** Runs one check. A large file takes a long time, so the timeout counts from the child's last sign of progress. */
  async check(request: LmdbCheckRequest, signal: AbortSignal): Promise<LmdbCheckResult> {
    [this.#stdout, this.#stderr] = ["", ""];
    this.#killAfter(LIMITS.lmdbWalkMs, "ref");
    signal.addEventListener("abort", this.#kill);
    // The child reads lines with `readline`, which also ends a line at an unescaped U+2028 in the path.
    this.#child.stdin?.write(`${escapeJsonForDisplay(JSON.stringify(request))}\n`);
    const result = await new Promise<LmdbCheckResult>((resolve) => {
      this.#settle = resolve;
    });
    this.#settle = undefined;
    signal.removeEventListener("abort", this.#kill);
    return result;
  }

  #onOutput(text: string): void {
    if (this.#settle === undefined) return;
    this.#timer?.refresh();
    this.#stdout = (this.#stdout + text.replaceAll(".", "")).slice(-OUTPUT_LENGTH_MAX);
    if (this.#child.killed || !this.#stdout.includes(LmdbCheckProgressLine.Healthy)) return;
    if (this.#idle.has(this.#program)) this.#kill();
    else {
      this.#idle.set(this.#program, this);
      this.#killAfter(IDLE_MS, "unref");
      this.#settle({ verdict: "sound", ended: "" });
    }
  }

  #onExit(result: LmdbCheckResult): void {
    this.#retire();
    this.#settle?.(result);
  }

  /**
   * Sets the timer that kills the child, and sets whether the child keeps the host's process alive. An idle child must
   * not keep the host alive. When the host exits, the child's stdin closes, and the child exits by itself.
   */
  #killAfter(delayMs: number, reference: "ref" | "unref"): void {
    clearTimeout(this.#timer);
    this.#timer = setTimeout(this.#kill, delayMs).unref();
    this.#child[reference]();
    for (const pipe of this.#child.stdio ?? []) if (pipe instanceof Socket) pipe[reference]();
  }

  readonly #kill = (): void => {
    this.#retire();
    this.#child.kill("SIGKILL");
  };

  #retire(): void {
    clearTimeout(this.#timer);
    if (this.#idle.get(this.#program) === this) this.#idle.delete(this.#program);
  }
}
