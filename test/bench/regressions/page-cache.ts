/** Makes data cold without root. Needs Linux, GNU dd, and a directory on a real disk. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readdirSync } from "node:fs";
import { join } from "node:path";

/** Drops the LMDB files below `directory` from the page cache. They must be closed: the kernel keeps mapped pages. */
export function evictStateFiles(directory: string): void {
  const names = readdirSync(directory, { recursive: true, encoding: "utf8" }).filter((name) =>
    name.endsWith("data.mdb"),
  );
  assert.ok(names.length > 0, `${directory} has no state files`);
  for (const name of names)
    execFileSync("dd", [`if=${join(directory, name)}`, "iflag=nocache", "count=0", "status=none"]);
}
