/** Clients load no host and no native code. Both clients and hosts run from a bundle. */
import assert from "node:assert/strict";
import { readFile, symlink } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { build, type Metafile } from "esbuild";
import { open } from "../deploy/server/index.js";
import { run } from "../test/e2e/package/pack.js";
import { tempDir } from "../test/kit/temp.js";
import { HANG_MS } from "../test/kit/wait.js";
import { ROOT } from "../test/repo/scan.js";
import { defineObject } from "./objects.js";

const ENTRY = "dist/nodehost/objects.js";
const CLIENT = `import { ShardClient } from "drumline/client";
import { connect, objectApp } from "drumline/objects";
connect(process.argv[2]).then(async (drumline) => {
  console.log(await drumline.object("counter", "a").add(), typeof ShardClient);
  drumline.close();
  await objectApp("none", []).create(1, 1).catch(({ message }) => console.log(message));
});`;

const HOST = `import { NodeHost } from "drumline";
import { defineObject, objectApp } from "drumline/objects";
const types = [defineObject("counter", { initial: () => ({}), commands: {} })];
NodeHost.open({ dataDir: process.argv[2], raftAddress: "127.0.0.1:0" }).then(async (host) => {
  const members = new Map([[1, host.raftAddress]]);
  await host.startApp(members, false, objectApp("a", types), { shardId: 1, replicaId: 1 });
  await host.startApp(members, false, objectApp("b", types, { storage: "disk" }), { shardId: 2, replicaId: 1 });
  await host.stopReplica(1, 1);
  await host.restartReplica(1, 1, new Map([["a", objectApp("a", types)]]));
  console.log(host.getNodeHostInfo().logInfo.length);
  await host.close();
});`;
const NATIVE = ["@node-rs/crc32", "lmdb", "snappy", "fs-native-extensions"];

/** The files and packages that are loaded with the entry itself. */
function loadedEagerly({ inputs }: Metafile): string[] {
  const loaded = new Set([ENTRY]);
  for (const file of loaded)
    for (const { path, kind } of inputs[file]?.imports ?? []) if (kind !== "dynamic-import") loaded.add(path);
  return [...loaded];
}

test("a client runs from a bundle that has no host and no native code", async (t) => {
  const outfile = join(await tempDir(), "client.cjs");
  const { metafile, text } = await bundle(outfile, CLIENT);
  const ofHosts = Object.keys(metafile.inputs).filter((path) => /^dist\/(nodehost|master|deploy)\//.test(path));
  assert.deepEqual(ofHosts.sort(), ["dist/nodehost/objects-on-demand.js", ENTRY, "dist/nodehost/objects/app.js"]);
  assert.doesNotMatch(text, /["'](@node-rs\/crc32|lmdb|snappy|fs-native-extensions)["']/);
  const heavy = loadedEagerly(metafile).filter((path) => /node_modules|proto\/gen|shared\/client/.test(path));
  assert.deepEqual(heavy, [], "a module that only defines objects loads no client");

  const Counter = defineObject("counter", { initial: () => ({ n: 0 }), commands: { add: ({ state }) => ++state.n } });
  const drumline = await open({ objects: [Counter], data: await tempDir(), shards: 1, timeoutMs: HANG_MS });
  t.after(() => drumline.close());
  const { stdout, stderr } = await run(process.execPath, [outfile, drumline.addresses.api], ROOT);
  assert.match(stdout, /^1 function\n.*mark drumline as external/, stderr);
});

test("a host with objects runs from a bundle that leaves out only native packages", async () => {
  const directory = await tempDir();
  const outfile = join(directory, "host.mjs");
  await symlink(join(ROOT, "node_modules"), join(directory, "node_modules"));
  const js = `const require = (await import("node:module")).createRequire(import.meta.url);`;
  await bundle(outfile, HOST, { external: NATIVE, format: "esm", banner: { js } });
  const { stdout, stderr } = await run(process.execPath, [outfile, join(directory, "data")], ROOT);
  assert.equal(stdout, "2\n", stderr);
});

async function bundle(outfile: string, contents: string, options = {}): Promise<{ metafile: Metafile; text: string }> {
  const files = { stdin: { contents, resolveDir: ROOT }, absWorkingDir: ROOT, outfile, ...options };
  const { metafile } = await build({ ...files, bundle: true, platform: "node", metafile: true, logLevel: "error" });
  return { metafile, text: await readFile(outfile, "utf8") };
}
