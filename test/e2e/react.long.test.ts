/**
 * React pages under StrictMode in Chromium, rendered on the server first. A chat goes through a dead link, an expired
 * token, a logout and a restarted server, while rows are appended. A portal changes its list, its rights and its user.
 */
import assert from "node:assert/strict";
import { createServer } from "node:http";
import { connect as connectTcp, createServer as createTcpServer, type Socket } from "node:net";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { build } from "esbuild";
import { renderToString } from "react-dom/server";
import { open } from "../../deploy/server/index.js";
import { openBrowser, skipWithoutChromium } from "../kit/browser.js";
import { ROOT, tempDir } from "../kit/end-to-end.js";
import { listening } from "../kit/pages.js";
import { eventually, HANG_MS } from "../kit/wait.js";
import { APPS } from "./react-page.js";
import { Note, Room, Team } from "./react-room.js";

const LIMIT_MS = 120_000;
const HYDRATE = `import { hydrateRoot } from "react-dom/client";
import { APPS } from "./react-page.js";
const main = document.querySelector("main");
hydrateRoot(main, APPS[main.id]);`;
const TYPES = [Room, Note, Team];

interface Site {
  readonly app: keyof typeof APPS;
  readonly data: string;
  readonly script: string;
  readonly login: { user: string; token: string; isValid: boolean };
}

/** The web server with its objects. It accepts only the present token, and gives that to a page that is logged in. */
async function startServer(t: TestContext, { app, data, script, login }: Site) {
  const drumline = await open({ objects: TYPES, data, shards: 1, timeoutMs: HANG_MS });
  const html = `<!doctype html><link rel="icon" href="data:,"><main id="${app}">${renderToString(APPS[app])}</main><script src="/page.js"></script>`;
  const server = createServer(({ url }, response) => {
    response.setHeader("connection", "close");
    if (url === "/token") response.end(login.isValid ? login.token : "none");
    else
      response
        .setHeader("content-type", `text/${url === "/" ? "html" : "javascript"}`)
        .end(url === "/" ? html : script);
  });
  const { stats } = drumline.attach(server, {
    path: "/objects",
    types: TYPES,
    authenticate: ({ url }) => url?.endsWith(`?token=${login.token}`) && login.user,
    // Only the test of the connection can find a dead link.
    heartbeatMs: HANG_MS,
    recheckMs: 200,
  });
  t.after(() => drumline.close());
  const port = Number((await listening(t, server)).split(":")[1]);
  return { drumline, stats, port, stop: () => drumline.close().then(() => server.close()) };
}

/** A proxy. After `kill`, its connections pass nothing on, and the browser is not told; new ones work. */
async function startNetwork(t: TestContext, portOf: () => number) {
  const links: [near: Socket, far: Socket][] = [];
  const proxy = createTcpServer((near) => {
    const far = connectTcp(portOf(), "127.0.0.1");
    near.on("error", () => far.destroy()).pipe(far);
    far.on("error", () => near.destroy()).pipe(near);
    links.push([near, far]);
  });
  t.after(() => {
    for (const socket of links.flat()) socket.destroy();
  });
  const kill = (): void => {
    for (const [near, far] of links) {
      near.unpipe();
      far.unpipe().destroy();
    }
  };
  return { url: `http://${await listening(t, proxy)}/`, kill };
}

async function startAll(t: TestContext, app: Site["app"]) {
  const stdin = { contents: HYDRATE, resolveDir: join(ROOT, "dist/test/e2e") };
  const define = { "process.env.NODE_ENV": '"development"' };
  const script = (await build({ stdin, define, bundle: true, write: false })).outputFiles[0]?.text ?? "";
  const [data, login] = [await tempDir(), { user: "ann", token: "first", isValid: true }];
  const now = { server: await startServer(t, { app, data, script, login }) };
  const network = await startNetwork(t, () => now.server.port);
  const browser = await openBrowser();
  t.after(() => browser.close());
  const page = await browser.newPage();
  page.setDefaultTimeout(HANG_MS);
  const restart = async (): Promise<void> => {
    now.server = await startServer(t, { app, data, script, login });
  };
  const complaints: string[] = [];
  page.on("pageerror", ({ message }) => complaints.push(message));
  page.on("console", (line) => {
    const isComplaint = ["warning", "error"].includes(line.type()) && !/^(WebSocket|Failed to load)/.test(line.text());
    if (isComplaint) complaints.push(line.text());
  });
  const shows = (id: string, text: string) =>
    eventually(
      `#${id} shows "${text}"`,
      async () => assert.equal(await page.textContent(`#${id}`), text) ?? true,
      LIMIT_MS,
    );
  return { now, login, network, page, restart, complaints, shows };
}

test("a React page shows every row once, whatever happens to its connection", {
  skip: skipWithoutChromium(),
}, async (t) => {
  const { now, login, network, page, restart, complaints, shows } = await startAll(t, "chat");
  const said: string[] = [];
  const say = async (text: string): Promise<void> => {
    await now.server.drumline.object(Room, "a").say(text);
    said.push(text);
  };
  const showsAll = async (): Promise<void> => {
    await shows("rows", said.join());
    for (const id of ["count", "twin"]) await shows(id, `a:${said.length}`);
    await shows("state", "open ann");
    await eventually("one watch and one follow", () => now.server.stats().watches === 2);
  };

  await say("history");
  await page.goto(network.url);
  await showsAll();
  assert.ok(await page.evaluate("globalThis.mounts === 2"), "StrictMode has run each effect twice");

  network.kill();
  await say("dead link");
  await page.click("#say");
  await page.evaluate(`dispatchEvent(new Event("online"))`);
  said.push("clicked");
  await showsAll();
  network.kill();
  await say("asleep");
  await page.evaluate(`document.dispatchEvent(new Event("visibilitychange", { bubbles: true }))`);
  await showsAll();

  login.token = "second";
  await eventually("the token has expired", () => now.server.stats().cutOff.login > 0);
  await say("expired token");
  await showsAll();

  Object.assign(login, { token: "third", isValid: false });
  await shows("state", "refused not logged in");
  await shows("count", "DL_ERR_NOT_LOGGED_IN");
  await say("logged out");
  login.isValid = true;
  await page.click("#reconnect");
  await showsAll();

  await now.server.stop();
  await page.locator("#state", { hasText: /^connecting ./ }).waitFor();
  await restart();
  await say("restarted");
  await showsAll();

  await now.server.drumline.object(Room, "b").say("other room");
  await page.click("#next");
  await shows("rows", "other room");
  await shows("count", "b:1");
  await page.click("#next");
  await eventually("nothing is left", () => now.server.stats().watches === 0);
  assert.deepEqual(complaints, []);
});

test("no hook of a React page stays failed, and the second user sees nothing of the first", {
  skip: skipWithoutChromium(),
}, async (t) => {
  const { now, login, network, page, complaints, shows } = await startAll(t, "portal");
  const { drumline, stats } = now.server;
  const showsList = (user: string, first: number) =>
    shows("list", Array.from({ length: 40 }, (_, i) => `${user}:${first + i}`).join(""));
  const logIn = async (user: string): Promise<void> => {
    Object.assign(login, { user, isValid: true });
    await page.click("#reconnect");
    await shows("called", `${user}:call`);
    await shows("inbox", `${user}:${user}`);
    for (const id of ["greeting", "messages"]) await shows(id, "DL_ERR_NOT_AUTHORIZED");
  };

  login.isValid = false;
  await page.goto(network.url);
  await shows("state", "refused undefined");
  await logIn("ann");
  for (let first = 0; first < 200; first += 40) {
    if (first > 0) await page.click("#next");
    await showsList("ann", first);
  }
  assert.equal(stats().failures["DL_ERR_SYSTEM_BUSY"], undefined, "old watches end before new watches begin");

  await drumline.object(Team, "red").invite("ann");
  await shows("greeting", "ann:member");
  await shows("messages", "ann:welcome");

  Object.assign(login, { token: "second", isValid: false });
  await shows("state", "refused undefined");
  assert.doesNotMatch(await page.innerText("#list"), /ann/);
  await shows("inbox", "");

  await logIn("bob");
  await showsList("bob", 160);
  assert.doesNotMatch(await page.innerText("main"), /ann/);
  await eventually("the list and the inbox are watched", () => stats().watches === 41);
  assert.deepEqual(complaints, []);
});
