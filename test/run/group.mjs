/**
 * Runs one group of compiled test files for test/run/run.mjs, with the Node that is under test. `node --test` would
 * sort the files by name; this keeps their order.
 *
 *   node test/run/group.mjs --at-once N file…
 */
import { resolve } from "node:path";
import { run } from "node:test";
import { parseArgs } from "node:util";
import report from "./reporter.mjs";

/** Ends a hanging file. It is far longer than any machine needs. */
const FILE_TIMEOUT_MS = 3_600_000;

const { values, positionals } = parseArgs({ options: { "at-once": { type: "string" } }, allowPositionals: true });
const files = positionals.map((path) => resolve(path));
const events = run({ files, concurrency: Number(values["at-once"]), timeout: FILE_TIMEOUT_MS });
for await (const text of report(events)) process.stdout.write(text);
