/**
 * Keeps the evidence of a native crash. Importing this module makes the process watch all children that it starts
 * afterwards. The signals that benchmarks send themselves, such as SIGKILL, are no crashes.
 */
import type { ChildProcess } from "node:child_process";
import { subscribe } from "node:diagnostics_channel";
import { rmSync } from "node:fs";

const CRASHES: readonly unknown[] = ["SIGSEGV", "SIGBUS", "SIGABRT", "SIGFPE", "SIGILL", "SIGTRAP"];
const crashes: string[] = [];

subscribe("child_process", (message) => {
  const child = (message as { readonly process: ChildProcess }).process;
  child.once("exit", (_code, signal) => {
    if (CRASHES.includes(signal)) crashes.push(`process ${child.pid} ended with ${signal}`);
  });
});

/** Removes the directory of a benchmark, unless a process has crashed. It then holds the data, logs and core file. */
export function removeUnlessCrashed(directory: string): void {
  if (crashes.length === 0) rmSync(directory, { recursive: true, force: true, maxRetries: 10 });
  else process.stderr.write(`bench: ${directory} is kept, because ${crashes.join(", and ")}\n`);
}
