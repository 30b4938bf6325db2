/** Creates temporary directories for tests in the system's temporary directory. */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import * as path from "node:path";
import { after } from "node:test";

const directories: string[] = [];

// At the end of the test file. The hooks of a test run in the order in which they were added: a directory that its own
// hook removes would be gone before the hosts in it are closed, and hosts end with an error when that happens.
after(() => Promise.all(directories.map((dir) => rm(dir, { recursive: true, force: true, maxRetries: 20 }))));

/** Makes a directory that is removed when all tests of the file have ended. */
export async function tempDir(): Promise<string> {
  const dir = await mkdtemp(path.join(tmpdir(), "drumline-"));
  directories.push(dir);
  return dir;
}
