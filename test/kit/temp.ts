/** Creates temporary directories for tests in the system's temporary directory. */
import { rmSync } from "node:fs";
import { mkdtemp } from "node:fs/promises";
import { tmpdir } from "node:os";
import * as path from "node:path";

const directories: string[] = [];

// This is not done in a test hook. Hooks run in the order in which they were added, so a hook of this file would run before
// the hook that closes the hosts in the directory, and a host that finds its directory gone exits the process.
process.once("exit", () => {
  for (const dir of directories) rmSync(dir, { recursive: true, force: true, maxRetries: 20 });
});

/** Makes a directory that is removed when the process of the test file ends. */
export async function tempDir(): Promise<string> {
  const dir = await mkdtemp(path.join(tmpdir(), "drumline-"));
  directories.push(dir);
  return dir;
}
