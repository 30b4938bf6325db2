/**
 * Runs the planner module, the operator's own code that chooses the hosts for shards, in a child process. A thread
 * would not protect the master: a thread cannot be terminated during a blocking system call, and it can kill the whole
 * process if it crashes or runs out of memory.
 */
import { type ChildProcess, fork } from "node:child_process";
import { resolve } from "node:path";
import type { PlannerModuleRunner } from "../../../master/api/index.js";
import type { PlannerInput } from "../../../shared/client/masters/index.js";
import { isObject } from "../../../shared/kinds.js";

const HEAP_MIB = 1_024;
/**
 * Number of shards in one IPC message to the child. It limits the time for which sending a message blocks the master's
 * event loop.
 */
const SHARDS_PER_MESSAGE = 256;

/** Runs the planner module, the operator's own code that chooses the hosts for shards, in a child process. */
export class PlannerProcess implements PlannerModuleRunner {
  readonly #path: string;
  #child: ChildProcess | undefined;
  #call: { readonly answer: (value: unknown) => void; readonly fail: (error: unknown) => void } | undefined;
  /** Why the child process has exited or failed, if it has. The child may exit or fail between two calls. */
  #ended: Error | undefined;

  constructor(path: string) {
    this.#path = resolve(path);
  }

  ask(input: PlannerInput): Promise<unknown> {
    return new Promise((answer, fail) => {
      if (this.#ended !== undefined) throw this.#ended;
      this.#call = { answer, fail };
      this.#child ??= this.#start();
      send(this.#child, input).catch(fail);
    });
  }

  stop(): void {
    this.#child?.kill("SIGKILL");
    this.#child = undefined;
    this.#ended = undefined;
    this.#call?.fail(new Error("it was stopped"));
  }

  #start(): ChildProcess {
    const child = fork(new URL("./planner-program.js", import.meta.url), [this.#path, String(process.pid)], {
      execArgv: [`--max-old-space-size=${HEAP_MIB}`],
      // Send the module's stdout to stderr (descriptor 2), because scripts read the master's stdout.
      stdio: ["ignore", 2, 2, "ipc"],
    });
    const end = (error: Error): void => {
      if (this.#child !== child) return;
      this.#ended = error;
      this.#call?.fail(error);
    };
    child.on("error", end);
    child.on("exit", (code, signal) => end(new Error(`its process ended with ${signal ?? `code ${code}`}`)));
    child.on("message", (reply: unknown) => {
      if (this.#child !== child || !isObject(reply)) return;
      if ("error" in reply && typeof reply.error === "string") this.#call?.fail(new Error(reply.error));
      else this.#call?.answer("answer" in reply ? reply.answer : undefined);
    });
    return child;
  }
}

/**
 * Sends the shards in batches, and then the hosts. The message with the hosts marks the end of the input. A failed
 * write is ignored, because the handler for the child's exit reports a better error.
 */
async function send(child: ChildProcess, { hosts, shards }: PlannerInput): Promise<void> {
  const post = (part: Partial<PlannerInput>) => new Promise((done) => child.send(part, () => setImmediate(done)));
  for (let at = 0; at < shards.length; at += SHARDS_PER_MESSAGE) {
    await post({ shards: shards.slice(at, at + SHARDS_PER_MESSAGE) });
  }
  await post({ hosts });
}
