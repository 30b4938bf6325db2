/** Directories for the conformance check: missing ones are created, and each check gets new ones. */
import assert from "node:assert/strict";
import { readFile, writeFile } from "node:fs/promises";
import * as path from "node:path";
import { test } from "node:test";
import { tempDir } from "../../test/kit/temp.js";
import { kitDirectories } from "./kit-directories.js";

test("a missing directory is created; a second check begins with empty ones", async () => {
  const directory = path.join(await tempDir(), "not", "there");
  const places = new Set<string>();
  for (const _ of [1, 2]) {
    const disk = kitDirectories(directory);
    const place = await disk.place();
    await writeFile(path.join(place.dataDir, "state"), "old");
    const after = await disk.crash(place);
    assert.equal(await readFile(path.join(after.dataDir, "state"), "utf8"), "old");
    for (const { dataDir } of [place, after]) places.add(dataDir);
  }
  assert.equal(places.size, 4);
});
