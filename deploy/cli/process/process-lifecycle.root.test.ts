/**
 * Tests the end of a process while one of its threads hangs in a write. With pid 1 the process cannot kill itself; that
 * test needs root.
 */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import * as path from "node:path";
import { test } from "node:test";
import { tempDir } from "../../../test/kit/temp.js";
import { HANG_MS } from "../../../test/kit/wait.js";

const urlOf = (file: string): string => new URL(file, import.meta.url).href;

/** Fills a pipe that nobody reads, so that the writing thread never returns. */
const PROGRAM = `
import { execFileSync } from "node:child_process";
import { constants, openSync, write } from "node:fs";
import { ProcessLifecycle } from ${JSON.stringify(urlOf("./process-lifecycle.js"))};
import { FatalStorageError } from ${JSON.stringify(urlOf("../../../shared/errors.js"))};
const pipe = process.argv[1];
execFileSync("mkfifo", [pipe]);
const bytes = Buffer.alloc(1 << 20);
write(openSync(pipe, constants.O_RDWR), bytes, 0, bytes.length, null, () => {});
setTimeout(() => new ProcessLifecycle().fatal(new FatalStorageError("a write hangs", { stuck: true })), 500);
`;

const IN_NAMESPACE = ["unshare", "--pid", "--fork", "--mount-proc", "--kill-child"];

for (const [name, prefix] of [
  ["any process", []],
  ["process 1 of a container", IN_NAMESPACE],
] as const) {
  test(`${name} ends although one of its writes never returns`, { timeout: HANG_MS }, async (t) => {
    const folder = await tempDir();
    const node = [process.execPath, "--input-type=module", "-e", PROGRAM, path.join(folder, "pipe")];
    // No core file, as it would contain the memory of the test.
    const command = ['ulimit -c 0; exec "$@"', "sh", ...prefix, ...node];
    const child = spawn("sh", ["-c", ...command], { stdio: ["ignore", "ignore", "pipe"] });
    t.after(() => child.kill("SIGKILL"));
    const reported: Buffer[] = [];
    child.stderr.on("data", (chunk: Buffer) => reported.push(chunk));
    const [code, signal] = await once(child, "exit");
    assert.match(Buffer.concat(reported).toString(), /^drumline: DL_ERR_STORAGE_FAILED: a write hangs\n/);
    assert.ok(signal !== null || code > 128, `${code} ${signal}`);
  });
}
