/**
 * A command with a TypeError is deployed on real processes. An operator finds the failing message in `status`, on the
 * dashboard, in an alert and with `object errors`, and runs it once after the fix.
 */
import assert from "node:assert/strict";
import { mkdirSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { DrumlineProcess } from "../../deploy/cli/local/drumline-process.js";
import { freePortTriples } from "../../deploy/cli/local/ports.js";
import { connect } from "../../nodehost/objects.js";
import { MasterClient } from "../../shared/client/index.js";
import { initFileText } from "../../shared/config/index.js";
import { openBrowser, skipWithoutChromium } from "../kit/browser.js";
import { runProgram } from "../kit/child.js";
import { limitOf, MAIN, ROOT, tempDir } from "../kit/end-to-end.js";
import { checkAlerts, promtool, skipWithoutPromtool } from "../kit/promtool.js";
import { HANG_MS } from "../kit/wait.js";

const LONG_TIMEOUT = { timeoutMs: HANG_MS };
const KEY = "<b>größe 17";
/** After this many failures the next run is an hour away, so only `object retry` can cause it. */
const FAILURES = 13;

const moduleWith = (customer: string): string => `
import { defineObject } from "drumline/objects";
export const Invoice = defineObject("invoice", {
  initial: () => ({ issued: 0 }),
  commands: { issue({ state }, order) { state.to = ${customer}; state.issued += 1; } },
  queries: { issued: ({ state }) => state.issued },
});
export const Order = defineObject("order", {
  initial: () => ({}),
  commands: { place({ key, state, send }, card) { state.card = card; send(Invoice, key, "issue", { card }); return 1n; } },
});`;

async function start(t: TestContext) {
  const running: DrumlineProcess[] = [];
  t.after(() => Promise.all(running.map((child) => child.stop())));
  const cwd = await tempDir();
  mkdirSync(join(cwd, "node_modules"));
  symlinkSync(ROOT, join(cwd, "node_modules", "drumline"));
  const spawn = (name: string, ...words: string[]): DrumlineProcess => {
    const child = new DrumlineProcess({
      name,
      args: [MAIN, name, ...words, "--json"],
      cwd,
      logPath: join(cwd, `${name}.log`),
    });
    running.push(child);
    return child;
  };
  const [masterPort = 0, hostPort = 0] = await freePortTriples(2);
  const { url = "" } = await spawn("broker", "--port", "0").ready();
  writeFileSync(
    join(cwd, "drumline.yaml"),
    initFileText({ deploymentId: 7, masters: [`127.0.0.1:${masterPort}`], nats: [url] }),
  );
  const master = spawn("master", "--data", "m", "--ports", `${masterPort}`, "--down-after", "5s");
  let host: DrumlineProcess | undefined;
  const deploy = async (customer: string, ...flags: string[]) => {
    await host?.stop();
    writeFileSync(join(cwd, "shop.mjs"), moduleWith(customer));
    const place = ["--data", "h", "--ports", `${hostPort}`, "--label", "name=blue"];
    host = spawn("nodehost", ...place, "--app-module", "./shop.mjs", ...flags);
    return await host.ready();
  };
  const drumline = async (...words: string[]): Promise<string> => {
    const { code, lines, errors } = await runProgram([MAIN, ...words, "--timeout", "4m"], { cwd, stallMs: HANG_MS });
    assert.equal(code, 0, errors);
    return lines.join("\n");
  };
  return { master: await master.ready(), deploy, drumline };
}

test("a failing message is seen everywhere, and runs once after the fix", async (t) => {
  const limit = limitOf(t);
  const { master, deploy, drumline } = await start(t);
  const host = await deploy("order.customer.name");
  const masters = new MasterClient([master.apiAddress], {}, LONG_TIMEOUT);
  t.after(() => masters.close());
  await limit.until("a keyspace", () => masters.createKeyspace("main", { app: "shop", shards: 2, voters: 1 }));
  await masters.waitForKeyspace("main", LONG_TIMEOUT);
  const client = await connect(host.apiAddress, LONG_TIMEOUT);
  t.after(() => client.close());
  const failing = async (): Promise<number | undefined> => (await masters.detailed.status()).keyspaces[0]?.failing;
  const textAt = async (address: string, path: string): Promise<string> =>
    await (await fetch(`http://${address}${path}`)).text();

  assert.equal(await drumline("object", "call", "main", "order", KEY, "place", '["secret card"]'), '{"$bigint":"1"}');
  await limit.until("the message has failed often", async () => {
    const [task] = (await client.errors()).failing;
    if ((task?.failures ?? 0) >= FAILURES && (task?.dueMs ?? 0) > (task?.timeMs ?? 0) + 3_000_000) return true;
    if (task !== undefined && (task.dueMs ?? 0) < (task.timeMs ?? 0) + 3_000_000) await client.retry();
    return undefined;
  });
  await limit.until("the masters know", async () => (await failing()) === 1 || undefined);
  assert.match(await drumline("status"), /^objects +1 in keyspace main\n +1 task is failing: invoice\.issue \(1\)$/m);
  const metrics = await textAt(host.httpAddress, "/metrics");
  const answers = await Promise.all(
    ["keyspaces", "overview"].map((page) => textAt(master.httpAddress, `/api/${page}`)),
  );
  assert.doesNotMatch([metrics, ...answers].join(), /größe|secret|TypeError/);

  await t.test("an alert fires", { skip: skipWithoutPromtool() }, async () => {
    const lines = metrics.split("\n").filter((line) => /^(# \w+ )?drumline_object/.test(line));
    promtool(["check", "metrics"], `${lines.join("\n")}\n`);
    const samples = lines.filter((line) => !line.startsWith("#")).map((line) => line.split(/ (?=\S+$)/));
    const series = Object.fromEntries(samples.map(([name, value]) => [name, `${Number(value).toFixed(6)}x30`]));
    const alert =
      '{alertname="DrumlineObjectsFailing",severity="ticket",keyspace="main",type="invoice",method="issue"}';
    await checkAlerts([{ series, at: "6m", firing: [alert] }]);
  });

  // The text must outlive the process that ran the message.
  await deploy('order.customer?.name ?? "nobody"', "--objects-show-keys", "true");
  const errors = await drumline("object", "errors", "main");
  assert.ok(
    errors.includes(`message  invoice "${KEY}"  issue [{"card":"secret card"}]\n  TypeError: Cannot read`),
    errors,
  );
  assert.match(errors, /^ +at issue \(file:.*shop\.mjs:5:\d+\)\n.*\n +shard \d, host blue; failures: \d+, next run/m);
  await t.test("the dashboard shows it", { skip: skipWithoutChromium() }, async (sub) => {
    const browser = await openBrowser();
    sub.after(() => browser.close());
    const page = await browser.newPage({ viewport: { width: 390, height: 800 } });
    const complaints: unknown[] = [];
    page.on("pageerror", (error) => complaints.push(error)).setDefaultTimeout(HANG_MS);
    await page.goto(`http://${master.httpAddress}/`);
    await page.locator(".notes code", { hasText: "drumline object errors main" }).waitFor();
    await page.getByRole("link", { name: "Keyspace main" }).click();
    await page.locator(".verdict code", { hasText: "drumline object errors main" }).waitFor();
    await page
      .locator('[data-key="failing"]')
      .getByRole("row", { name: /invoice\.issue.*1/ })
      .waitFor();
    assert.equal(await Reflect.get(client.object("invoice", KEY), "issued")(), 0);
    await page.locator("bdi", { hasText: KEY }).waitFor();
    assert.equal(await page.evaluate("document.documentElement.scrollWidth"), 390);
    assert.doesNotMatch(await page.content(), /secret card|TypeError/);
    assert.deepEqual(complaints, []);
  });

  assert.equal((await client.inspect("invoice", KEY)).exists, false);
  assert.equal(await drumline("object", "retry", "main"), "1 failing tasks run again");
  await limit.until(
    "nothing is open",
    async () => (await client.status()).every(({ messages }) => messages === 0) || undefined,
  );
  await limit.until(
    "the masters know",
    async () => (await masters.detailed.status()).keyspaces[0]?.objects === 2 || undefined,
  );
  assert.equal(await failing(), 0);
  assert.match(await drumline("object", "get", "main", "invoice", KEY), /^state +\{"issued":1,"to":"nobody"\}$/m);
  assert.doesNotMatch(await textAt(host.httpAddress, "/metrics"), /^drumline_object_failing/m);
});
