/**
 * Both ends of a fork, for benchmarks that need a separate process to measure its writes, its memory or its start. A
 * child runs one task, given as one JSON argument, and sends one result.
 */
import { fork } from "node:child_process";
import { fileURLToPath } from "node:url";

type FromChild =
  { readonly kind: "progress"; readonly done: number } | { readonly kind: "result"; readonly result: unknown };

export interface ChildRun {
  /** A file in this folder, with the ending .js. */
  readonly script: string;
  readonly task: unknown;
  readonly onProgress?: (done: number) => void;
}

/** Resolves to the result of the child; rejects if it ends without one. */
export function runChild<T>({ script, task, onProgress }: ChildRun, check: (result: unknown) => T): Promise<T> {
  return new Promise((resolve, reject) => {
    const path = fileURLToPath(new URL(script, import.meta.url));
    const child = fork(path, [JSON.stringify(task)], { execArgv: ["--enable-source-maps"] });
    let result: unknown;
    child.on("message", (message: FromChild) => {
      if (message.kind === "progress") onProgress?.(message.done);
      else result = message.result;
    });
    child.on("error", reject);
    child.on("exit", (code, signal) => {
      if (result === undefined) reject(new Error(`${script} ended with ${code ?? signal} and no result`));
      else resolve(check(result));
    });
  });
}

/**
 * Runs in the child: does the task, sends the result and exits immediately, so everything left open ends as in a kill.
 */
export async function serveTask<T>(
  work: (task: T, progress: (done: number) => void) => Promise<unknown>,
): Promise<void> {
  process.once("disconnect", () => process.exit(1));
  const say = (message: FromChild, sent?: () => void): void => {
    process.send?.(message, undefined, undefined, sent);
  };
  const task = JSON.parse(process.argv[2] ?? "null") as T;
  const result = await work(task, (done) => say({ kind: "progress", done }));
  say({ kind: "result", result }, () => process.exit(0));
}
