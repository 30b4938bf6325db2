/**
 * The chat example in two Chromium tabs, behind an nginx that terminates TLS and is configured as the manual says, on
 * real processes. The leading host and the web server are killed while both users type.
 */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { delimiter, join } from "node:path";
import { type TestContext, test } from "node:test";
import { fileURLToPath } from "node:url";
import type { Browser, Page } from "playwright-core";
import { DrumlineProcess } from "../../deploy/cli/local/drumline-process.js";
import { freePortTriples } from "../../deploy/cli/local/ports.js";
import { openDeployment } from "../../examples/deployment.js";
import type { PageStats } from "../../nodehost/objects.js";
import { ShardRegistry } from "../../shared/client/index.js";
import { openBrowser, skipWithoutChromium } from "../kit/browser.js";
import { TestCa } from "../kit/certificates.js";
import { ROOT, tempDir } from "../kit/end-to-end.js";
import { RawPage, webServer } from "../kit/pages.js";
import { eventually, HANG_MS } from "../kit/wait.js";

const NGINX = [...(process.env["PATH"] ?? "").split(delimiter), "/usr/sbin"]
  .map((folder) => join(folder, "nginx"))
  .find(existsSync);
const skip = NGINX === undefined ? "needs nginx" : skipWithoutChromium();
const MARKUP = '<img src=x onerror="document.title=1"> & größer 🥁';
const LIMIT_MS = 180_000;

const fileOf = (path: string): string => fileURLToPath(new URL(path, import.meta.url));

async function startNginx(t: TestContext, ca: TestCa, port: number, webPort: number): Promise<void> {
  const directory = await tempDir();
  const [, location = ""] =
    /```nginx\n([^`]*)```/.exec(readFileSync(join(ROOT, "docs/objects/browsers.md"), "utf8")) ?? [];
  const { certFile, keyFile } = ca.issue("nginx");
  const temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map((name) => `${name}_temp_path ${name};`);
  const server = `listen 127.0.0.1:${port} ssl; ssl_certificate "${certFile}"; ssl_certificate_key "${keyFile}";`;
  const http = `access_log off; ${temporary.join(" ")} server { ${server} ${location.replace("8080", `${webPort}`)} }`;
  writeFileSync(join(directory, "nginx.conf"), `daemon off; master_process off; pid pid; events {} http { ${http} }`);
  const nginx = spawn(NGINX ?? "", ["-p", directory, "-c", "nginx.conf", "-e", "errors"], { stdio: "ignore" });
  const exited = once(nginx, "exit");
  t.after(() => nginx.kill("SIGKILL") && exited);
  await eventually("nginx listens", () => existsSync(join(directory, "pid")), LIMIT_MS);
}

async function logIn(browser: Browser, url: string, user: string, clockMs: number): Promise<Page> {
  const page = await (await browser.newContext({ ignoreHTTPSErrors: true })).newPage();
  page.setDefaultTimeout(HANG_MS);
  await page.addInitScript(`{ const { now } = Date; Date.now = () => now() + ${clockMs}; }`);
  await page.goto(url);
  await page.fill("[name=user]", user);
  await page.fill("[name=password]", "secret");
  await page.click("#login button");
  await page.locator("#present", { hasText: user }).waitFor();
  return page;
}

/** Resolves to the codes with which the calls of a logged-in user fail. */
const INTRUSIONS = `(async () => {
  const drumline = (await import("/objects/client.js")).connect("/objects", { timeoutMs: 240000 });
  const calls = [
    drumline.object("room", "lobby").leave("ann"),
    drumline.object("room", "@ann").say("boo"),
    drumline.follow("room", "@ann", "messages").next(),
    drumline.object("session", "mine").begin("ann"),
    drumline.object("room", "@bob").say("a note"),
  ];
  return Promise.all(calls.map((call) => call.catch((error) => error.code))).finally(() => drumline.close());
})()`;

test("two browsers see every message once and in order, despite kills and unauthorized calls", {
  skip,
}, async (t) => {
  const deployment = await openDeployment(fileOf("../../examples/chat/objects.js"));
  t.after(() => deployment.close());
  await deployment.run("keyspace", "create", "main", "--app", "chat", "--shards", "1", "--timeout", "5m");
  const [port = 0] = await freePortTriples(1);
  const url = `https://127.0.0.1:${port}/`;
  const ca = new TestCa();
  t.after(() => ca.remove());
  const logPath = join(await tempDir(), "web.log");
  let stats: PageStats | undefined;
  const startWeb = async (): Promise<DrumlineProcess> => {
    const args = [fileOf("./kit-chat-server.js"), deployment.addresses.join(), `${port + 1}`];
    const onLine = (line: string): void => {
      if (line.includes('"stats"')) stats = JSON.parse(line);
    };
    const started = new DrumlineProcess({ name: "web", args, logPath, onLine });
    t.after(() => started.kill());
    await started.ready();
    return started;
  };
  const [web, browser] = await Promise.all([startWeb(), openBrowser(), startNginx(t, ca, port, port + 1)]);
  t.after(() => browser.close());
  const [ann, bob] = await Promise.all([
    logIn(browser, url, "ann", 86_400_000),
    logIn(browser, url, "<b>bob", -3_600_000),
  ]);
  const users = [
    ["ann", ann],
    ["<b>bob", bob],
  ] as const;
  const problems: string[] = [];
  for (const [, page] of users) {
    page.on("pageerror", (error) => problems.push(String(error)));
    page.on("dialog", (dialog) => void problems.push(dialog.message()));
  }

  const said: string[] = [];
  const say = async (count: number): Promise<void> => {
    const texts = Array.from({ length: count }, (_, i) =>
      said.length + i === 0 ? MARKUP : `message ${said.length + i}`,
    );
    said.push(...texts);
    const submit = `for (const one of ${JSON.stringify(texts)}) { text.value = one; form.requestSubmit(); }`;
    await Promise.all(users.map(([, page]) => page.evaluate(submit)));
  };
  const linesOf = (page: Page): Promise<string[]> => page.locator("#log p").allTextContents();
  const allArrive = async (): Promise<void> => {
    for (const [, page] of users)
      await page
        .locator("#log p")
        .nth(2 * said.length - 1)
        .waitFor();
    const lines = await linesOf(ann);
    assert.deepEqual([await linesOf(bob), lines.length, problems], [lines, 2 * said.length, []]);
    for (const [name] of users) {
      assert.deepEqual(
        lines.filter((line) => line.startsWith(name)),
        said.map((text) => `${name}: ${text}`),
      );
    }
  };
  await say(3);
  await allArrive();
  await ann.locator("#present", { hasText: /^(ann, <b>bob|<b>bob, ann)$/ }).waitFor();
  assert.equal(await ann.locator("#log img, #log b, #present b").count(), 0);

  const registry = await ShardRegistry.open(deployment.addresses, {}, { timeoutMs: HANG_MS });
  t.after(() => registry.close());
  const leader = await eventually("the leader is known", () => {
    const [shardId = 0] = registry.shards.keys();
    return deployment.addresses.find((address) => address === registry.addressesOf(shardId)[0]);
  });
  await say(15);
  deployment.kill(leader);
  await say(5);
  await allArrive();

  // The server is frozen first, so that it dies with calls that have run and are not answered, or have not arrived.
  await say(15);
  web.signal("SIGSTOP");
  await say(5);
  await web.kill();
  await ann.locator("#state", { hasText: "connecting" }).waitFor();
  await say(5);
  await startWeb();
  await allArrive();

  const socketUrl = `wss://127.0.0.1:${port}/objects`;
  const cookie = `session=${(await bob.context().cookies())[0]?.value}`;
  const rawPage = (): RawPage => new RawPage(t, socketUrl, cookie, { ca: readFileSync(ca.caFile) });
  const [flooding, notReading] = [rawPage(), rawPage()];
  flooding.socket.once("open", () => {
    for (let id = 1; id <= 20_000; id++) flooding.send({ kind: "stop", id });
  });
  notReading.socket.once("open", () => {
    notReading.send({ kind: "follow", id: 1, type: "room", key: "lobby", name: "messages", born: 0, after: 0 });
    notReading.socket.pause();
  });

  const refused = [
    "DL_ERR_INVALID_ARGUMENT",
    "DL_ERR_NOT_AUTHORIZED",
    "DL_ERR_NOT_AUTHORIZED",
    "DL_ERR_NOT_AUTHORIZED",
  ];
  assert.deepEqual(await bob.evaluate(INTRUSIONS.replace("@bob", "@<b>bob")), [...refused, 1]);

  const foreign = await ann.context().newPage();
  await foreign.goto(`http://${(await webServer(t)).address}/`);
  const attempt = `new Promise((end) => { const s = new WebSocket("${socketUrl}", "drumline.1"); s.onopen = s.onerror = (e) => end(e.type); })`;
  assert.equal(await foreign.evaluate(attempt), "error");
  await eventually("the foreign origin is counted", () => stats?.refused.origin === 1, LIMIT_MS);

  await say(5);
  await allArrive();
  await eventually(
    "both are cut off",
    () => stats?.cutOff.messagesPerSecond === 1 && stats.cutOff.silent > 0 && stats.pages === 2,
    LIMIT_MS,
  );
  await say(1);
  await allArrive();

  await ann.reload();
  await allArrive();
});
