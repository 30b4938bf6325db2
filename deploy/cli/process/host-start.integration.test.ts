/** `onHostStart` and `whileLeader` of an app module, under the commands that run hosts. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { type AddressInfo, createServer } from "node:net";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { MAIN } from "../../../test/kit/end-to-end.js";
import { tempDir } from "../../../test/kit/temp.js";
import { eventually } from "../../../test/kit/wait.js";
import { DrumlineProcess } from "../local/drumline-process.js";

const cwd = await tempDir();
// The server ignores the signal, so it would keep a process alive that did not exit by itself.
writeFileSync(
  join(cwd, "app.mjs"),
  `import { createServer } from "node:net";
import prom from ${JSON.stringify(import.meta.resolve("prom-client"))};
import { Journal } from ${JSON.stringify(new URL("../../../test/sim/hosts/journal.js", import.meta.url).href)};
export const app = {
  name: "journal",
  kind: "memory",
  create: () => new Journal(),
  async whileLeader({ propose, logger }) {
    logger.info(await propose("first"), "proposed by the leader of " + this.name);
  },
  async onHostStart({ host, signal, logger, metrics }) {
    createServer().listen(0, "127.0.0.1");
    signal.addEventListener("abort", () => logger.info({ drained: host.drained }, "told to stop"));
    if (process.env.FAIL) throw new Error("no database");
    new prom.Counter({ name: "journal_starts_total", help: "Starts", registers: [metrics] }).inc();
    await host.startApp(new Map([[1, host.raftAddress]]), false, this, { shardId: 77, replicaId: 1 });
  },
};`,
);

async function start(t: TestContext, words: readonly string[], env = {}): Promise<DrumlineProcess> {
  // Stands in for the NATS server, and never answers.
  const nats = createServer((socket) => socket.on("error", () => {})).listen(0, "127.0.0.1");
  await once(nats, "listening");
  t.after(() => nats.close());
  const bus = words[0] === "serve" ? [] : ["--nats", `nats://127.0.0.1:${(nats.address() as AddressInfo).port}`];
  const folder = await tempDir();
  const place = ["--data", join(folder, "data"), "--ports", "0", "--deployment-id", "5"];
  const args = [MAIN, ...words, ...place, ...bus, "--app-module", "app.mjs", "--json"];
  const child = new DrumlineProcess({ name: "host", args, cwd, env, logPath: join(folder, "log") });
  t.after(() => child.kill());
  return child;
}

function linesWith({ logPath }: DrumlineProcess, part: string): string[] {
  return readFileSync(logPath, "utf8")
    .split("\n")
    .filter((line) => line.includes(part));
}

for (const [hosts, ...words] of [
  [1, "nodehost"],
  [2, "nodehost", "--instances", "2"],
  [1, "serve"],
] as const) {
  test(`${words.join(" ")}: each host runs the app's code, serves its metrics, and signals the shutdown`, async (t) => {
    const child = await start(t, words);
    const { httpAddress } = await child.ready();
    const metrics = await (await fetch(`http://${httpAddress}/metrics`)).text();
    assert.match(metrics, /^journal_starts_total 1$/m);
    assert.match(metrics, /^drumline_leader_run_errors_total 0$/m);
    await eventually("the runs", () => linesWith(child, "the leader of journal").length === hosts || undefined);
    assert.equal(await child.stop(60_000), true);
    assert.deepEqual(
      linesWith(child, "told to stop").map((line) => JSON.parse(line).drained),
      Array(hosts).fill(false),
    );
  });

  test(`${words.join(" ")}: if onHostStart throws, the process prints the stack and exits`, async (t) => {
    const child = await start(t, words, { FAIL: "1" });
    assert.equal((await child.exited).code, 1);
    assert.match(linesWith(child, "onHostStart threw an error")[0] ?? "", /no database.*app\.mjs:\d+/);
    assert.match(
      linesWith(child, "DL_ERR_APP_INVALID").at(-1) ?? "",
      /onHostStart of app .*journal.* threw: no database/,
    );
    assert.notDeepEqual(linesWith(child, "told to stop"), []);
    assert.deepEqual(linesWith(child, '"event":"ready"'), []);
  });
}
