/**
 * Installs the packed package in an empty folder, then imports it, requires it, compiles against it, and runs its
 * command.
 */
import assert from "node:assert/strict";
import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import * as path from "node:path";
import { test } from "node:test";
import { gzipSync } from "node:zlib";
import { build } from "esbuild";
import { freePortTriples } from "../../../deploy/cli/local/ports.js";
import { tempDir } from "../../kit/temp.js";
import { ROOT, read } from "../../repo/scan.js";
import { copyCheckout, installPacked, npmPack, pack, run } from "./pack.js";
import { blocksOf, linesOf, printedBy, Reader, untilPrinted } from "./reader.js";

const ENTRIES = [
  ["drumline", "NodeHost"],
  ["drumline/browser", "connect"],
  ["drumline/client", "ShardClient"],
  ["drumline/kv", "KvClient"],
  ["drumline/objects", "defineObject"],
  ["drumline/objects/testing", "TestObjects"],
  ["drumline/server", "open"],
  ["drumline/testing", "checkStateMachine"],
] as const;

const CONSUMER = `
import { NodeHost, type NodeHostOptions, type StateMachine } from "drumline";
import { HostClient } from "drumline/client";
import { SimDisk } from "drumline/testing";
export const options: NodeHostOptions = { raftAddress: "127.0.0.1:0", dataDir: "data", files: new SimDisk() };
export const open: Promise<NodeHost> = NodeHost.open(options);
export const client = new HostClient("127.0.0.1:1");
export type Machine = StateMachine;
${ENTRIES.map(([entry], i) => `export * as entry${i} from "${entry}";`).join("\n")}
`;
/** A module with a state machine, and a program that runs it in a worker thread. */
const MACHINE = `
export const create = () => ({
  update: ({ index, cmd }) => ({ value: index + cmd.length }),
  lookup() {}, async saveSnapshot() {}, async recoverFromSnapshot() {}, close() {},
});
`;
const THREADED = `
import { workerMachine } from "drumline";
const machine = await workerMachine(new URL("./machine.js", import.meta.url))(1, 1);
console.log((await machine.update({ index: 7, cmd: new Uint8Array(3) })).value);
await machine.close();
`;
const SETTINGS = {
  compilerOptions: {
    module: "nodenext",
    target: "es2022",
    lib: ["es2025", "esnext.disposable"],
    types: ["node"],
    strict: true,
    noEmit: true,
  },
  files: ["consumer.ts"],
};

const tarball = await pack(await tempDir());

test("the packed package is imported, required, compiled against, and its command runs", async () => {
  const folder = await tempDir();
  const target = await installPacked(tarball, folder);
  writeFileSync(path.join(folder, "package.json"), JSON.stringify({ type: "module" }));
  for (const [entry, name] of ENTRIES) {
    const imported = `import(${JSON.stringify(entry)}).then((m) => console.log(typeof m.${name}))`;
    const required = `console.log(typeof require(${JSON.stringify(entry)}).${name})`;
    for (const [type, program] of [["module", imported] as const, ["commonjs", required] as const]) {
      const args = ["--no-warnings", `--input-type=${type}`, "-e", program];
      const { code, stdout, stderr } = await run(process.execPath, args, folder);
      assert.deepEqual([code, stdout.trim()], [0, "function"], `${entry} as ${type}: ${stderr}`);
    }
  }
  writeFileSync(path.join(folder, "machine.js"), MACHINE);
  writeFileSync(path.join(folder, "threaded.js"), THREADED);
  const threaded = await run(process.execPath, ["threaded.js"], folder);
  assert.deepEqual([threaded.code, threaded.stdout.trim()], [0, "10"], threaded.stderr);
  const command = path.join(target, "deploy/drumline.cjs");
  const { stdout } = await run(process.execPath, [command, "--version"], folder);
  assert.equal(stdout.trim(), JSON.parse(read("package.json")).version);
  writeFileSync(path.join(folder, "consumer.ts"), CONSUMER);
  writeFileSync(path.join(folder, "tsconfig.json"), JSON.stringify(SETTINGS));
  const compiled = await run(process.execPath, [path.join(ROOT, "node_modules/typescript/bin/tsc")], folder);
  assert.deepEqual([compiled.code, compiled.stdout], [0, ""]);
  const names = readdirSync(target, { recursive: true }).map(String);
  assert.deepEqual(
    names.filter((name) => /\.test\.(js|d\.ts)$|^dist\/test\b/.test(name)),
    [],
    "tests are not published",
  );
  assert.match(readFileSync(path.join(target, "LICENSE"), "utf8"), /Apache License/);
});

/** A page that knows the type of an object. It has neither the types of Node nor its modules. */
const PAGE = `
import { connect, isRefusal } from "drumline/browser";
import type { ObjectDefinition } from "./node_modules/drumline/dist/shared/objects/definition.js";
type Room = ObjectDefinition<object, { say(context: never, text: string): number }, {}>;
const room = connect(new URL("/objects", location.href), { WebSocket }).object<Room>("room", "lobby");
export const key: Promise<number | boolean> = room.say("hello").catch(isRefusal);
// @ts-expect-error: the argument is a text
void room.say(1);
`;

test("a page compiles and is bundled without anything of Node, and the package has the client as one file", async () => {
  const folder = await tempDir();
  const target = await installPacked(tarball, folder);
  writeFileSync(path.join(folder, "page.ts"), PAGE);
  const compilerOptions = { module: "preserve", lib: ["es2022", "dom"], types: [], strict: true, noEmit: true };
  writeFileSync(path.join(folder, "tsconfig.json"), JSON.stringify({ compilerOptions, files: ["page.ts"] }));
  const compiled = await run(
    process.execPath,
    [path.join(ROOT, "node_modules/typescript-native/bin/tsc"), "--listFiles"],
    folder,
  );
  assert.equal(compiled.code, 0, compiled.stdout);
  assert.doesNotMatch(compiled.stdout, /@types\/node/);
  const { outputFiles } = await build({
    entryPoints: [path.join(folder, "page.ts")],
    bundle: true,
    minify: true,
    write: false,
  });
  for (const script of [outputFiles[0]?.text ?? "", readFileSync(path.join(target, "dist/browser.min.mjs"), "utf8")]) {
    assert.match(script, /drumline\.1/);
    assert.doesNotMatch(script, /\bBuffer\b|\bprocess\.\w/);
    assert.ok(gzipSync(script).length < 13_500, `${gzipSync(script).length} bytes`);
  }
});

/** Secrets that following the steps in deploy/ may leave in a checkout. */
const SECRETS = [
  ".env",
  "deploy/container/.env",
  "deploy/container/.env.local",
  "deploy/nats/tls.key",
  "deploy/ca.pem",
];

test("the package has every file that its README links to, and no passwords or keys", async () => {
  const folder = await tempDir();
  copyCheckout(folder);
  for (const name of SECRETS) writeFileSync(path.join(folder, name), "secret");
  const { files } = await npmPack(folder, "--dry-run", "--ignore-scripts");
  const packed = new Set(files.map((file) => file.path));
  assert.deepEqual(
    SECRETS.filter((name) => packed.has(name)),
    [],
  );
  const links = [...read("README.md").matchAll(/\]\(([^)#:]+)(?:#[^)]*)?\)/g)].map(([, link = ""]) => link);
  assert.ok(links.length > 10);
  const isPacked = (link: string): boolean => files.some((file) => file.path === link || file.path.startsWith(link));
  assert.deepEqual(
    links.filter((link) => !isPacked(link)),
    [],
  );
});

test("the first object of the README keeps a deposit through kill -9, and refuses a second process", async (t) => {
  const reader = await Reader.begin(t, tarball);
  const section = "The first object";
  const program = blocksOf("README.md", section, "js")[1] ?? "";
  const [start = "", again = ""] = linesOf("README.md", section);
  assert.deepEqual([printedBy(start), printedBy(again)], ["100", "200"]);

  // Without `close`, the program keeps running.
  reader.save("bank.mjs", program.replace("await drumline.close();", ""));
  const first = reader.start(start);
  await untilPrinted(first, /\n/);
  assert.match(await reader.type("npx drumline status --master ./data"), /hosts +1 up/);
  const refused = reader.start(start);
  assert.equal(await refused.exited, 1);
  assert.match(refused.output, /another process uses this directory: \S+data is used by process \d+/);
  assert.ok(first.running);
  await reader.type("kill -9 $(cat data/LOCK)");
  await first.exited;
  assert.equal(first.output, "100\n");

  // With `close` at its end, the program must end by itself.
  reader.save("bank.mjs", program);
  await reader.type(again);
});

test("a program runs with the packed package, and continues after a restart", async () => {
  const folder = await tempDir();
  await installPacked(tarball, folder);
  const [port] = await freePortTriples(1);
  writeFileSync(path.join(folder, "first.mjs"), programAt(`127.0.0.1:${port}`));
  for (const printed of ["1", "2"]) {
    const { code, stdout, stderr } = await run(process.execPath, ["first.mjs"], folder);
    assert.deepEqual([code, stdout.trim()], [0, printed], stderr);
  }
});

/** Source of a program that increments a replicated counter and prints it, so the n-th start prints n. */
function programAt(address: string): string {
  return `
import { NodeHost } from "drumline";

let count = 0;
const counter = () => ({
  update: () => ({ value: ++count }),
  lookup: () => count,
  saveSnapshot: (sink) => sink.write(Buffer.from(String(count))),
  recoverFromSnapshot: async (source) => {
    for await (const chunk of source) count = Number(Buffer.from(chunk));
  },
  close() {},
});
const host = await NodeHost.open({ raftAddress: "${address}", dataDir: "data/first" });
await host.startReplica(new Map([[1, host.raftAddress]]), false, counter, { shardId: 1, replicaId: 1 });
for await (const { leaderId } of host.leaderUpdates(1)) if (leaderId !== 0) break;
console.log((await host.syncPropose(host.getNoOPSession(1), Buffer.from("hello"))).value);
await host.close();
`;
}
