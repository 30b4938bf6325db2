/** The thread of watchdog.ts. It needs no event loop: it sleeps, and looks whether the same command still runs. */
import { writeSync } from "node:fs";
import { Session } from "node:inspector";
import { workerData } from "node:worker_threads";
import { MarkerState } from "./crash-marker.js";
import { EFFECT_STORAGE, FIELDS, LOOKS, Shared, type WatchdogData } from "./watchdog.js";

const STDERR = 2;
/** The code with which a shell reports SIGKILL. */
const KILLED = 137;
/** Asks which effect blocks the process. */
const BLAME_EFFECT = `{ const store = process[Symbol.for("${EFFECT_STORAGE}")]?.getStore(); store?.scopes.blame(store.scope) }`;

function watch({ memory, limitMs, fd }: WatchdogData): void {
  const fields = new Int32Array(memory, 0, FIELDS);
  let seen = 0;
  let runs = 0;
  let beats = 0;
  while (Atomics.wait(fields, Shared.Closed, 0, limitMs / LOOKS) === "timed-out") {
    const before = beats;
    beats = Atomics.load(fields, Shared.Beats);
    if (beats !== 0 && beats === before && Atomics.load(fields, Shared.IsTask) === 0) evaluate(BLAME_EFFECT);
    const at = Atomics.load(fields, Shared.Running);
    const now = Atomics.load(fields, Shared.Runs);
    seen = at !== 0 && now === runs ? seen + 1 : 0;
    runs = now;
    if (seen !== LOOKS) continue;
    const names = new Uint8Array(memory);
    const name = Buffer.from(names.slice(at + 1, at + 1 + (names[at] ?? 0))).toString();
    try {
      if (Atomics.load(fields, Shared.IsTask) === 1) writeSync(fd, Uint8Array.of(MarkerState.Hung), 0, 1, 0);
      const what = `${name} has not returned for ${limitMs} ms`;
      const text = `drumline: ${what}. This process ends; other hosts take over, if there are any.\n`;
      writeSync(STDERR, text);
    } finally {
      endProcess();
    }
  }
}

function endProcess(): void {
  process.kill(process.pid, "SIGKILL");
  // The first process of a container cannot kill itself.
  evaluate(`process.reallyExit(${KILLED})`);
}

/** The inspector interrupts the main thread, and opens no port. */
function evaluate(expression: string): void {
  const session = new Session();
  session.connectToMainThread();
  session.post("Runtime.evaluate", { expression });
  session.disconnect();
}

watch(workerData);
