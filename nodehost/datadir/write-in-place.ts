/**
 * Makes btrfs write files in place, as ext4 does. By default it writes changed blocks to new locations, so overwriting
 * existing data can fail on a full disk, which would stop the host. The attribute C of a directory turns this off for
 * new files below it.
 */
import { execFile } from "node:child_process";
import { readdir, statfs } from "node:fs/promises";
import { resolve } from "node:path";
import { promisify } from "node:util";

/** `type` in statfs(2). */
const BTRFS = 0x9123683e;
const TIMEOUT_MS = 5_000;

/**
 * Only works for an empty directory, because existing files keep their attributes. Failures are ignored; snapshots.md
 * describes how to check the attribute.
 */
export async function writeInPlace(directory: string): Promise<void> {
  if (process.platform !== "linux" || (await statfs(directory)).type !== BTRFS) return;
  if ((await readdir(directory)).length > 0) return;
  await promisify(execFile)("chattr", ["+C", resolve(directory)], { timeout: TIMEOUT_MS }).catch(() => undefined);
}
