/**
 * The thread of watchdog.ts. It needs no event loop: it alternately sleeps and checks whether the same command is still
 * running.
 */
import { writeSync } from "node:fs";
import { workerData } from "node:worker_threads";
import { forceExitProcess, recordBlockingEffect } from "../../../shared/patches/interrupt.js";
import { CrashMarkerState } from "./crash-marker.js";
import {
  WATCHDOG_CHECKS_PER_TIMEOUT,
  WATCHDOG_FIELD_COUNT,
  WatchdogField,
  type WatchdogWorkerData,
} from "./watchdog.js";

const STDERR = 2;
/** The code with which a shell reports SIGKILL. */
const KILLED = 137;

function watch({ memory, limitMs, fd, mayInterrupt }: WatchdogWorkerData): void {
  const fields = new Int32Array(memory, 0, WATCHDOG_FIELD_COUNT);
  let seen = 0;
  let runs = 0;
  let beats = 0;
  while (Atomics.wait(fields, WatchdogField.Closed, 0, limitMs / WATCHDOG_CHECKS_PER_TIMEOUT) === "timed-out") {
    const before = beats;
    beats = Atomics.load(fields, WatchdogField.Beats);
    const isBlocked = beats !== 0 && beats === before;
    if (isBlocked && mayInterrupt && Atomics.load(fields, WatchdogField.IsTask) === 0) recordBlockingEffect();
    const at = Atomics.load(fields, WatchdogField.Running);
    const now = Atomics.load(fields, WatchdogField.Runs);
    seen = at !== 0 && now === runs ? seen + 1 : 0;
    runs = now;
    if (seen !== WATCHDOG_CHECKS_PER_TIMEOUT) continue;
    const names = new Uint8Array(memory);
    const name = Buffer.from(names.slice(at + 1, at + 1 + (names[at] ?? 0))).toString();
    try {
      if (Atomics.load(fields, WatchdogField.IsTask) === 1)
        writeSync(fd, Uint8Array.of(CrashMarkerState.Hung), 0, 1, 0);
      const what = `${name} has not returned for ${limitMs} ms`;
      const text = `drumline: ${what}. This process ends; other hosts take over, if there are any.\n`;
      writeSync(STDERR, text);
    } finally {
      process.kill(process.pid, "SIGKILL");
      // The first process of a container cannot kill itself.
      if (mayInterrupt) forceExitProcess(KILLED);
    }
  }
}

watch(workerData);
