/** Tests which files of a module are watched. */
import assert from "node:assert/strict";
import { mkdirSync, realpathSync, writeFileSync } from "node:fs";
import { join, relative } from "node:path";
import { test } from "node:test";
import { createProject } from "../../../test/kit/project.js";
import { tempDir } from "../../../test/kit/temp.js";
import { checkModule } from "./check-module.js";
import { fileFingerprint } from "./loaded-files.js";
import { SourceWatcher } from "./source-watcher.js";

test("a module has the files that it loads in any way, but no installed packages and no others beside it", async () => {
  const directory = realpathSync(await tempDir());
  mkdirSync(join(directory, "node_modules"));
  const loaded = {
    "app.mjs": `import "#price"; import "./fee.cjs"; import data from "./data.json" with { type: "json" };
      await import(["./com", "puted.mjs"].join("")); // import "./client.mjs"
      debugger;
      export const app = { name: "shop", kind: "memory", create() {} };`,
    "package.json": JSON.stringify({ imports: { "#price": "./the price.mjs" } }),
    "the price.mjs": 'import "./app.mjs";',
    "fee.cjs": 'require("./tax"); require("./rates.json"); require("installed"); require("./required.mjs");',
    "tax.js": "",
    "rates.json": "{}",
    "required.mjs": 'import "./behind.mjs";',
    "behind.mjs": "",
    "data.json": "{}",
    "computed.mjs": "",
  };
  const others = { "client.mjs": 'import "./app.mjs";', "node_modules/installed.js": "" };
  for (const [name, text] of Object.entries({ ...loaded, ...others })) writeFileSync(join(directory, name), text);
  const { files } = await checkModule(join(directory, "app.mjs"));
  const names = new Set(files.map(([path]) => relative(directory, path)));
  assert.deepEqual([...names].sort(), Object.keys(loaded).sort());
});

test("a change is noticed once, also in a file that only a host has loaded", async () => {
  const directory = await tempDir();
  const [list = "", checked = "", lazy = ""] = ["list", "checked.js", "lazy.js"].map((name) => join(directory, name));
  const sources = new SourceWatcher(list, [[checked, fileFingerprint(checked)]]);
  writeFileSync(list, `${JSON.stringify([lazy, fileFingerprint(lazy)])}\n["half`);
  for (const path of [checked, lazy]) {
    assert.equal(sources.takeChanges(), false);
    writeFileSync(path, "new");
    assert.equal(sources.takeChanges(), true);
  }
  assert.equal(sources.takeChanges(), false);
});

test("a module in TypeScript has the files of its bundle and of its settings", async () => {
  const loaded = {
    "src/app.ts": `import "./a.js"; import "@/b"; import "./data.json"; import "installed";
      export const app = { name: "shop", kind: "memory", create() {} };`,
    "src/a.ts": "",
    "src/b.ts": "",
    "src/data.json": "{}",
    "package.json": "{}",
    "tsconfig.json": '{ /* a comment */ "extends": ["./settings/base"] }',
    "settings/base.json": { compilerOptions: { paths: { "@/*": ["../src/*"] } } },
  };
  const directory = await createProject({ ...loaded, "src/client.ts": "", "node_modules/installed.js": "" });
  const { files } = await checkModule(join(directory, "src/app.ts"));
  const names = new Set(files.map(([path]) => relative(directory, path)));
  assert.deepEqual([...names].sort(), Object.keys(loaded).sort());
});
