/** Checks that each packed release runs in this checkout, both its command and its library in this process. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";
import { NodeHost } from "../../nodehost/index.js";
import { tempDir } from "../kit/temp.js";
import { oldBuild } from "./old-build.js";
import { releases } from "./pack.js";

for (const release of releases()) {
  test(`the released build ${release} runs: its command, and a host of its library`, async () => {
    const [old, again] = await Promise.all([oldBuild(release), oldBuild(release)]);
    assert.equal(old.drumline, again.drumline);
    const manifest = JSON.parse(readFileSync(join(old.home, "package.json"), "utf8"));
    const { stdout } = await promisify(execFile)(process.execPath, [old.drumline, "--version"]);
    assert.equal(stdout.trim(), manifest.version);
    const library = await old.library();
    assert.notEqual(library.NodeHost, NodeHost, "today's build");
    const host = await library.NodeHost.open({ raftAddress: "127.0.0.1:0", dataDir: join(await tempDir(), "host") });
    await host.close();
  });
}
