/** The thread of watchdog.ts. It needs no event loop: it sleeps, and looks whether the same command still runs. */
import { writeFileSync, writeSync } from "node:fs";
import { workerData } from "node:worker_threads";
import { Shared, type WatchdogData } from "./watchdog.js";

/** Checks per time limit. Counting checks instead of time keeps a suspended process from looking hung. */
const LOOKS = 10;
const STDERR = 2;

function watch({ memory, limitMs, file, hung }: WatchdogData): void {
  const fields = new Int32Array(memory, 0, 3);
  let seen = 0;
  let runs = 0;
  while (Atomics.wait(fields, Shared.Closed, 0, limitMs / LOOKS) === "timed-out") {
    const at = Atomics.load(fields, Shared.Running);
    const now = Atomics.load(fields, Shared.Runs);
    seen = at !== 0 && now === runs ? seen + 1 : 0;
    runs = now;
    if (seen < LOOKS) continue;
    const names = new Uint8Array(memory);
    const name = Buffer.from(names.slice(at + 1, at + 1 + (names[at] ?? 0))).toString();
    try {
      writeSync(
        STDERR,
        `drumline: ${name} has not returned for ${limitMs} ms. This host ends, and others take over.\n`,
      );
      writeFileSync(file, [...new Set([...hung, name])].join("\n"), { mode: 0o600 });
    } finally {
      process.kill(process.pid, "SIGKILL");
    }
  }
}

watch(workerData);
