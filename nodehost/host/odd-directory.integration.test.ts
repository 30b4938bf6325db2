/** A host does not create a directory whose name a shell was meant to expand. */
import assert from "node:assert/strict";
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { tempDir } from "../../test/kit/temp.js";
import { NodeHost } from "../index.js";

test("a directory with an unexpanded variable is refused, unless it exists", async () => {
  const odd = join(await tempDir(), "$HOME");
  const open = () => NodeHost.open({ raftAddress: "127.0.0.1:0", dataDir: join(odd, "data") }).then((h) => h.close());
  await assert.rejects(open(), { code: "DL_ERR_INVALID_CONFIG", message: /dataDir is .* \$HOME is not replaced/ });
  mkdirSync(odd);
  await open();
});
