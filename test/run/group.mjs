/**
 * Runs one group of compiled test files for test/run/run.mjs, with the Node that is under test. `node --test` would
 * sort the files by name; this keeps their order.
 *
 *   node test/run/group.mjs --at-once N [--low-priority] file…
 */
import { writeFileSync } from "node:fs";
import { constants, setPriority } from "node:os";
import { resolve } from "node:path";
import { run } from "node:test";
import { parseArgs } from "node:util";
import report from "./reporter.mjs";

/** Ends a hanging file. It is far longer than any machine needs, even for a file of low priority. */
const FILE_TIMEOUT_MS = 7_200_000;

/** The test processes inherit the priority. */
function lowerPriority() {
  const nice = constants.priority.PRIORITY_LOW;
  setPriority(nice);
  try {
    // Linux may share the cores between sessions first, and this process leads one: see "autogroup" in sched(7).
    writeFileSync("/proc/self/autogroup", `${nice}`);
  } catch {
    // This system has no autogroups.
  }
}

const options = { "at-once": { type: "string" }, "low-priority": { type: "boolean" } };
const { values, positionals } = parseArgs({ options, allowPositionals: true });
if (values["low-priority"]) lowerPriority();
const files = positionals.map((path) => resolve(path));
const events = run({ files, concurrency: Number(values["at-once"]), timeout: FILE_TIMEOUT_MS });
for await (const text of report(events)) process.stdout.write(text);
