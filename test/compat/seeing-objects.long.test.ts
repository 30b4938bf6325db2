/** Seeing objects, and calling a new command, while the master and some hosts are of version 0.2. */
import assert from "node:assert/strict";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { DrumlineProcess } from "../../deploy/cli/local/child-process.js";
import { freePortTriples } from "../../deploy/cli/local/ports.js";
import { connect } from "../../nodehost/objects.js";
import { MasterClient } from "../../shared/client/index.js";
import { limitOf, MAIN } from "../e2e/kit.js";
import { runProgram } from "../kit/child.js";
import { tempDir } from "../kit/temp.js";
import { HANG_MS } from "../kit/wait.js";
import { exportUrl } from "./build.js";
import { oldBuild } from "./old-build.js";

const PATIENT = { timeoutMs: HANG_MS };

/** With a higher version, the new host leaves the commands to the old one. */
const moduleOf = (program: string, isNew: boolean): string => `
import { defineObject } from ${JSON.stringify(exportUrl(join(program, "../../../.."), "drumline/objects"))};
export const Order = defineObject("order", {
  ${isNew ? "version: 2, migrate: (old) => old," : ""}
  initial: () => ({}),
  commands: { fail: ({ state }) => state.a.b, tell({ send }) { send(Order, "b", "fail"); } },
  queries: { ${isNew ? "total: () => 7" : ""} },
});`;

test("the verbs tell what old hosts can, and a new name is no mistake", async (t) => {
  const limit = limitOf(t);
  const old = (await oldBuild("d0943532")).main;
  const running: DrumlineProcess[] = [];
  t.after(() => Promise.all(running.map((child) => child.stop())));
  const cwd = await tempDir();
  const spawn = (name: string, program: string, words: string): DrumlineProcess => {
    const args = [program, ...words.split(" "), "--json"];
    const child = new DrumlineProcess({ name, args, cwd, logPath: join(cwd, `${name}.log`) });
    running.push(child);
    return child;
  };
  const startHost = (name: string, program: string, port: number): DrumlineProcess => {
    mkdirSync(join(cwd, `${name}-app`));
    writeFileSync(join(cwd, `${name}-app/shop.mjs`), moduleOf(program, program === MAIN));
    return spawn(
      name,
      program,
      `nodehost --data ${name} --ports ${port} --label machine=${name} --app-module ./${name}-app/shop.mjs`,
    );
  };
  const run = (program: string, words: string) => runProgram([program, ...words.split(" ")], { cwd, stallMs: HANG_MS });
  const [masterPort = 0, a = 0, b = 0] = await freePortTriples(3);
  const { url } = await spawn("broker", old, "broker --port 0").ready();
  await run(old, `init --masters ${masterPort} --nats ${url} --down-after 10s`);
  const starting = [
    spawn("m", old, `master --data m --ports ${masterPort}`),
    startHost("a", old, a),
    startHost("b", MAIN, b),
  ];
  const [master, oldHost] = await Promise.all(starting.map((child) => child.ready()));
  const masters = new MasterClient([master?.apiAddress ?? ""], {}, PATIENT);
  t.after(() => masters.close());
  await limit.until("a keyspace", () => masters.createKeyspace("main", { app: "shop", shards: 1, voters: 2 }));
  await masters.waitForKeyspace("main", PATIENT);
  const client = await connect(oldHost?.apiAddress ?? "", PATIENT);
  t.after(() => client.close());
  const call = (name: string): Promise<unknown> => Reflect.get(client.object("order", "a"), name)();

  await call("tell");
  await limit.until("the message has failed", async () => (await client.errors()).failingCount === 1 || undefined);
  assert.equal((await client.inspect("order", "b")).failingCount, 1);
  const errors = await run(MAIN, "object errors main --timeout 4m");
  assert.match(errors.lines.join("\n"), /message +order "b" +fail \[\]\n[\s\S]*order\.fail, [0-9a-f]{8}/);
  assert.match(errors.errors, /no answer from host .*version 0\.2/);
  assert.deepEqual((await masters.detailed.status()).keyspaces, []);
  assert.equal(await call("total"), 7);
  await assert.rejects(call("totl"), { code: "DL_ERR_INVALID_ARGUMENT" });
});
