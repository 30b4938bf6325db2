/** The parent's view of the child process that runs one instance (one of several copies of a program on a machine). */
import { fork } from "node:child_process";
import { fileURLToPath } from "node:url";
import { INSTANCE_COUNT_ENV_VAR } from "../env/heap.js";
import { type MessageToInstance, parseMessageFromInstance } from "./messages.js";

/** How a child process exited: with an exit code, or by a signal. */
export interface ChildExit {
  /** Null if a signal killed the process. */
  readonly code: number | null;
  readonly signal: string | null;
}

/** The callbacks through which the parent learns what happens to the process of one instance. */
export interface ChildListener {
  /** Called when the instance is ready. `facts` is the value that the instance passed to `sendReady`. */
  ready(facts: unknown): void;
  /** Called when the instance reports, through `sendBehind`, whether its replicas are still catching up. */
  behind(isBehind: boolean): void;
  /** Called when the instance could not start. `exited` is called afterwards. */
  failed(error: Error): void;
  exited(exit: ChildExit): void;
}

/** The parent's handle for the process of one instance. */
export interface ChildHandle {
  send(message: MessageToInstance): void;
  /** Closes the IPC channel, which asks the process to shut down gracefully. */
  release(): void;
  /** Sends SIGKILL. */
  kill(): void;
}

/** A function that starts the process of the instance with this number, and returns its handle. */
export type StartChild = (instance: number, listener: ChildListener) => ChildHandle;

/**
 * Starts `program` as one of `count` child processes, which write to this process's output. The instance number is a
 * command-line argument only so that `ps` shows it.
 */
export function startChild(program: URL, instance: number, listener: ChildListener, count = 1): ChildHandle {
  const child = fork(fileURLToPath(program), [`instance ${instance}`], {
    env: environment(count),
    stdio: ["ignore", "inherit", "inherit", "ipc"],
  });
  child.on("message", (message) => {
    const event = parseMessageFromInstance(message);
    if (event === undefined) return;
    if ("facts" in event) listener.ready(event.facts);
    else if ("isBehind" in event) listener.behind(event.isBehind);
    else listener.failed(event.error);
  });
  let hasExited = false;
  const exited = (exit: ChildExit): void => {
    if (!hasExited) listener.exited(exit);
    hasExited = true;
  };
  child.once("exit", (code, signal) => exited({ code, signal }));
  // The event "error" is also emitted if a message cannot be sent to an exiting process. So the event counts as an exit
  // only if the process was never spawned.
  child.on("error", () => {
    if (child.pid === undefined) exited({ code: null, signal: null });
  });
  return {
    // The empty callback ignores a failure to send. Without it, Node would emit the failure as an "error" event.
    send: (message) => void (child.connected && child.send(message, () => {})),
    release: () => void (child.connected && child.disconnect()),
    kill: () => void child.kill("SIGKILL"),
  };
}

/**
 * Returns the environment of a child process. The size of the thread pool is set here because it must be set before
 * Node starts; see deploy/launcher/command.cjs.
 */
function environment(count: number): NodeJS.ProcessEnv {
  return { UV_THREADPOOL_SIZE: "16", ...process.env, [INSTANCE_COUNT_ENV_VAR]: String(count) };
}
