/** A Date survives every route into and out of a deployment. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import * as server from "../../deploy/server/index.js";
import type { ObjectClient } from "../../nodehost/objects.js";
import * as browser from "../../shared/client/web/browser/index.js";
import { Calendar, TIMES } from "../kit/calendar.js";
import { all } from "../kit/data-model.js";
import { socketsOf, userOf, webServer } from "../kit/pages.js";
import { tempDir } from "../kit/temp.js";
import { HANG_MS } from "../kit/wait.js";

type Reader = Pick<browser.BrowserClient, "object" | "follow"> | ObjectClient;

const AT = new Date("2030-01-31T12:00:00.123Z");
const AS_JSON = '{"$object":"2030-01-31T12:00:00.123Z"}';
const LONG_TIMEOUT = { timeoutMs: HANG_MS };
const MAIN = fileURLToPath(new URL("../../deploy/cli/main.js", import.meta.url));

async function opened(t: TestContext, options: Partial<server.OpenDeploymentOptions>) {
  const data = options.data ?? (await tempDir());
  const drumline = await server.open({
    objects: [Calendar],
    shards: 2,
    objectsPort: 0,
    ...LONG_TIMEOUT,
    ...options,
    data,
  });
  t.after(() => drumline.close());
  return drumline;
}

/** Connects a browser client to a web server that `drumline` serves. */
async function pageOf(t: TestContext, drumline: ObjectClient) {
  const web = await webServer(t);
  drumline.attach(web.server, { path: "/objects", types: [Calendar], authenticate: userOf, heartbeatMs: HANG_MS });
  const page = browser.connect(web.url, { WebSocket: socketsOf(() => "ann"), timeoutMs: 240_000 });
  t.after(() => page.close());
  return page;
}

async function http({ addresses }: server.OpenDeployment, path: string, body?: string): Promise<string> {
  const post = body === undefined ? {} : { method: "POST", headers: { "content-type": "application/json" }, body };
  const response = await fetch(`http://${addresses.objects}/main/calendar/${path}`, post);
  return `${response.status} ${(await response.text()).trim()}`;
}

async function firstOf<T>(values: AsyncIterable<T>): Promise<T | undefined> {
  for await (const value of values) return value;
  return undefined;
}

function daysOf(reader: Reader, key: string): AsyncIterable<unknown> {
  return (reader as ObjectClient).follow(Calendar, key, "days");
}

async function passesDates(reader: Reader, key: string): Promise<void> {
  const one = (reader as ObjectClient).object(Calendar, key);
  const dates = TIMES.map((timeMs) => new Date(timeMs));
  assert.deepEqual(await one.echo(dates), dates);
  await Promise.all([one.set(AT), one.log(AT)]);
  assert.deepEqual([await firstOf(one.watch("due")), await firstOf(one.watch("isAfter", new Date(0)))], [AT, true]);
  assert.deepEqual(await firstOf(daysOf(reader, key)), { key: 1, value: { at: AT } });
  await assert.rejects(one.refuse(AT), { code: "closed", data: { until: AT } });
  await assert.rejects(one.set(new Date(Number.NaN)), /is an invalid Date/);
}

test("a Date survives the Node client, the browser client, HTTP, the command line and storage on disk", async (t) => {
  const options = { data: await tempDir(), storage: "disk" } as const;
  const first = await opened(t, options);
  await passesDates(first, "node");
  await first.close();
  const drumline = await opened(t, options);
  assert.deepEqual(await drumline.object(Calendar, "node").due(), AT);
  await passesDates(await pageOf(t, drumline), "page");

  assert.equal(await http(drumline, "http/set", `[${AS_JSON}]`), "200 null");
  assert.equal(await http(drumline, "http/due"), `200 ${AS_JSON}`);
  assert.equal(
    await http(drumline, "http/refuse", `[${AS_JSON}]`),
    `409 {"refusal":"closed","data":{"until":${AS_JSON}}}`,
  );
  assert.match(await http(drumline, "http/set", '[{"$object":"tomorrow"}]'), /^400 /);
  const hit = { key: "http", value: AT.getTime() };
  const conditions = encodeURIComponent(`[{"equals":${AS_JSON},"limit":1}]`);
  assert.equal(await http(drumline, `indexes/due/find?args=${conditions}`), `200 ${JSON.stringify([hit])}`);
  assert.deepEqual(await all(drumline.find(Calendar, "due", { from: AT, limit: 1, query: "due" })), [
    { ...hit, answer: AT },
  ]);

  const cli = async (...args: string[]): Promise<string> =>
    (await promisify(execFile)(process.execPath, [MAIN, "object", ...args, "--master", drumline.addresses.admin]))
      .stdout;
  const file = join(await tempDir(), "objects.jsonl");
  const lines = await cli("export", "main");
  writeFileSync(file, lines.replace('"key":"node"', '"key":"copy"'));
  await cli("import", "main", file, "--skip-existing");
  assert.deepEqual(await firstOf(daysOf(drumline, "copy")), { key: 1, value: { at: AT } });
  assert.equal(await cli("call", "main", "calendar", "copy", "echo", `[${AS_JSON}]`), `${AS_JSON}\n`);
  assert.ok((await cli("get", "main", "calendar", "copy")).includes(`"due":${AS_JSON}`));
});
