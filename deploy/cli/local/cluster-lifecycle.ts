/**
 * Runs a deployment on this machine until its work is done or the user stops it.
 *
 * Invariants: no child process outlives this process, no matter how this process ends. After a signal, or if the
 * terminal is closed, no temporary directory is left.
 */
import { mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { constants, tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { type ClusterOptions, LocalCluster } from "./local-cluster.js";

/** Options of `withCluster`. */
export interface ClusterLifecycleOptions extends Omit<ClusterOptions, "directory"> {
  /** The name of the CLI command, such as "demo". It becomes part of the temporary directory's name. */
  readonly name: string;
  /**
   * Directory for data and logs. It is kept afterwards. The default is a temporary directory, which is removed unless
   * the work failed.
   */
  readonly keep?: string | undefined;
}

/**
 * Receives the messages that are printed while the deployment stops: `phase` announces a step, `note` adds a remark,
 * and `end` is called last.
 */
export interface ClusterLifecycleView {
  phase(text: string): void;
  note(text: string): void;
  end(): void;
}

/**
 * Signals within this time count as one, because one Ctrl-C can arrive twice: from the terminal, and from npm, which
 * forwards it.
 */
const SAME_KEY_MS = 1_000;
/** SIGHUP is sent when the terminal is closed. */
const SIGNALS = ["SIGINT", "SIGTERM", "SIGHUP"] as const;

/** Calls `work`, then stops all processes. `stop` aborts if a signal ends the work. Resolves to the exit code. */
export async function withCluster(
  { name, keep, ...options }: ClusterLifecycleOptions,
  view: ClusterLifecycleView,
  work: (cluster: LocalCluster, stop: AbortSignal) => Promise<number>,
): Promise<number> {
  const directory = directoryOf(name, keep);
  const cluster = new LocalCluster({ ...options, directory });
  const stop = new AbortController();
  let stoppedMs = 0;
  const onSignal = (signal: NodeJS.Signals): void => {
    if (stop.signal.aborted) {
      if (performance.now() - stoppedMs > SAME_KEY_MS) cluster.kill();
      return;
    }
    stoppedMs = performance.now();
    stop.abort(signal);
    void cluster.stop();
  };
  for (const signal of SIGNALS) process.on(signal, onSignal);
  // If this process has an IPC channel to its parent, a disconnect is treated like a closed terminal.
  // `process.connected` is undefined if there is no channel.
  const onDisconnect = (): void => {
    if (!stop.signal.aborted) onSignal("SIGHUP");
  };
  process.on("disconnect", onDisconnect);
  if (process.connected === false) onDisconnect();
  // Also clean up synchronously at exit, because main.ts exits immediately if the reader of its output is gone.
  const onExit = (): void => {
    cluster.kill();
    if (keep === undefined) remove(directory);
  };
  process.on("exit", onExit);
  let code = 1;
  try {
    code = await work(cluster, stop.signal);
  } finally {
    view.phase("stopping all processes");
    await cluster.stop();
    const keeps = keep !== undefined || (code !== 0 && !stop.signal.aborted);
    if (keeps) view.note(`data and logs are in ${directory}`);
    else remove(directory);
    view.end();
    process.off("exit", onExit);
    process.off("disconnect", onDisconnect);
    for (const signal of SIGNALS) process.off(signal, onSignal);
  }
  return code;
}

/** The exit code that a shell reports for a process that was ended by the signal named in `stop.reason`. */
export function exitCodeOf(stop: AbortSignal): number {
  return 128 + constants.signals[stop.reason as NodeJS.Signals];
}

/**
 * Removes the directory. It retries, because a killed process may still create a file while its directory is removed.
 */
function remove(directory: string): void {
  rmSync(directory, { recursive: true, force: true, maxRetries: 10 });
}

function directoryOf(name: string, keep: string | undefined): string {
  if (keep === undefined) return mkdtempSync(join(tmpdir(), `drumline-${name}-`));
  const directory = resolve(keep);
  mkdirSync(directory, { recursive: true });
  return directory;
}
