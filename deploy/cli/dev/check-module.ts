/**
 * Loads a module of objects in a process of its own. A new process has an empty module cache, so it sees every change
 * of the file or its imports. Also, nothing that the module does can affect `drumline dev`.
 */
import { fork } from "node:child_process";
import { once } from "node:events";
import { fileURLToPath } from "node:url";
import { type ErrorCode, OpError } from "../../../shared/errors.js";
import { childEnvironment } from "../local/drumline-process.js";
import type { LoadedFile } from "./loaded-files.js";

const PROGRAM = fileURLToPath(new URL("./check-program.js", import.meta.url));
/** Timeout for loading the module, in case it hangs. The timeout is far longer than a slow machine needs. */
const LIMIT_MS = 120_000;

/** A module that hosts can load. */
export interface CheckedModule {
  /** Name of the app. */
  readonly app: string;
  readonly files: readonly LoadedFile[];
}

/**
 * The message that check-program.ts sends back. An error is sent as plain fields, because an OpError would lose its
 * code in the IPC channel.
 */
export type ModuleCheckResult = CheckedModule | { readonly code: ErrorCode; readonly detail: string };

/** Loads the module in a child process. Rejects with the reason if hosts could not load it. `stop` aborts the check. */
export async function checkModule(path: string, stop?: AbortSignal): Promise<CheckedModule> {
  const child = fork(PROGRAM, [path], {
    env: childEnvironment(),
    execArgv: [],
    stdio: ["ignore", "ignore", "pipe", "ipc"],
    timeout: LIMIT_MS,
    killSignal: "SIGKILL",
    signal: stop,
  });
  let errors = "";
  child.stderr?.setEncoding("utf8").on("data", (text: string) => {
    errors += text;
  });
  const ended = once(child, "close").then((): ModuleCheckResult => {
    const what = child.killed ? `has not loaded within ${LIMIT_MS / 1_000} s` : "exits the process while loading";
    return { code: "DL_ERR_APP_INVALID", detail: `${path} ${what}${errors.trim() && `: ${errors.trim()}`}` };
  });
  const found = await Promise.race([
    ended,
    new Promise<ModuleCheckResult>((resolve) => child.once("message", resolve)),
  ]);
  child.kill("SIGKILL");
  if ("code" in found) throw new OpError(found.code, found.detail || undefined);
  return found;
}
