/** Runs the program of the guide "A service with many tenants" against `drumline dev`, as it is printed. */
import assert from "node:assert/strict";
import { cpSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { Store } from "../../examples/config/objects.js";
import { followSettings } from "../../examples/config/settings.js";
import { connect } from "../../nodehost/objects.js";
import { MasterClient } from "../../shared/client/index.js";
import { runProgram } from "../kit/child.js";
import { limitOf, ROOT } from "../kit/end-to-end.js";
import { createProject, saveFiles } from "../kit/project.js";
import { Terminals } from "../kit/terminal.js";
import { eventually, HANG_MS } from "../kit/wait.js";
import { read } from "../repo/scan.js";

const GUIDE = "docs/operate/tenants.md";
const LONG_TIMEOUT = { timeoutMs: HANG_MS };

/** Starts the store as the guide does, but on free ports. */
async function startDev(t: TestContext) {
  const cwd = await createProject({ "package.json": {} });
  cpSync(join(ROOT, "examples/config"), join(cwd, "config"), { recursive: true });
  symlinkSync(join(ROOT, "node_modules/zod"), join(cwd, "node_modules/zod"));
  const terminals = new Terminals(cwd);
  t.after(() => terminals.close());
  const dev = terminals.open("dev config/objects.ts --ports 0 --json");
  await dev.ready(limitOf(t));
  const ready = dev.output.split("\n").find((line) => line.includes('"ready"')) ?? "";
  const { master, hosts }: { master: string; hosts: string } = JSON.parse(ready);
  return { cwd, master, hosts, backups: join(cwd, "backups") };
}

test("the program of the guide prints what its comments say", async (t) => {
  const { cwd, master, hosts, backups } = await startDev(t);
  const [walkthrough = ""] = read(GUIDE).split("\n## Limits for tenants\n");
  const program = Array.from(walkthrough.matchAll(/^```js\n(.*?)^```$/gms), ([, code]) => code)
    .join("")
    .replace("127.0.0.1:7831", master)
    .replace("127.0.0.1:7801,127.0.0.1:7811", hosts)
    .replace("/tmp/tenant-backups", backups);
  assert.doesNotMatch(program, /:78\d\d"/, "the program must use the free ports of this test");
  saveFiles(cwd, { "tenants.mjs": program });
  const { code, lines, errors } = await runProgram(["tenants.mjs"], { cwd, stallMs: HANG_MS });
  assert.equal(code, 0, errors);
  assert.deepEqual(
    lines,
    Array.from(program.matchAll(/\/\/ prints (.*)$/gm), ([, line]) => line),
  );
});

test("a reader of the store follows a restore, and compaction frees a store that is at its limit", async (t) => {
  const { master, hosts, backups } = await startDev(t);
  const masters = new MasterClient(master, {}, LONG_TIMEOUT);
  t.after(() => masters.close());
  await masters.createKeyspace("acme", { app: "config", shards: 1, maxBytes: "50kB" });
  const acme = await connect(hosts, { keyspace: "acme", ...LONG_TIMEOUT });
  t.after(() => acme.close());
  const store = acme.object(Store, "production");
  const settings = followSettings(acme, "production");
  const nextValue = async (): Promise<unknown> => (await settings.next()).value.values.get("a");

  await store.apply([{ key: "a", value: "saved" }]);
  const { directory } = await masters.backup({ keyspace: "acme", to: backups });
  await store.apply([{ key: "a", value: "a mistake" }]);
  assert.equal(await nextValue(), "a mistake");
  await masters.backups.restore({ from: directory, keyspace: "acme", replace: true });
  // The reader has not asked for a row since the restore, and the restored store reaches its revision again.
  await store.apply([{ key: "b", value: "" }]);
  await store.apply([{ key: "c", value: "" }]);
  assert.equal(await nextValue(), "saved");
  await settings.return(undefined);

  const fill = async (): Promise<never> => {
    for (;;) await store.apply([{ key: "a", value: "x".repeat(2_000) }]);
  };
  await assert.rejects(fill(), { code: "DL_ERR_SIZE_LIMIT" });
  await assert.rejects(store.apply([{ key: "a" }]), { code: "DL_ERR_SIZE_LIMIT" });
  await store.compact();
  await eventually("the store accepts a batch", () => store.apply([{ key: "a" }]), HANG_MS);
});
