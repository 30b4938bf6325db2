/**
 * Checks, for each release that has `open`, that the current build opens its directory and serves its clients: the Node
 * client, the browser client, and a web server with its `attach`.
 */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import * as server from "../../deploy/server/index.js";
import * as objects from "../../nodehost/objects.js";
import * as browser from "../../shared/web/browser/index.js";
import { all } from "../kit/data-model.js";
import { socketsOf, userOf, webServer } from "../kit/pages.js";
import { tempDir } from "../kit/temp.js";
import { eventually, HANG_MS } from "../kit/wait.js";
import { defineOffice, type Office } from "./office-app.js";
import { oldBuild } from "./old-build.js";
import { releases } from "./pack.js";

type Desk = Office["Desk"];

const LONG_TIMEOUT = { timeoutMs: HANG_MS };

/** Serves pages with this client, and resolves to their address. */
async function servePages(t: TestContext, drumline: objects.ObjectClient, type: Desk): Promise<string> {
  const web = await webServer(t);
  drumline.attach(web.server, { path: "/objects", types: [type], authenticate: userOf, heartbeatMs: HANG_MS });
  return web.url;
}

async function usePage({ connect }: Pick<typeof browser, "connect">, url: string, key: string): Promise<void> {
  const pageOf = (user: string) => connect(url, { WebSocket: socketsOf(() => user), timeoutMs: 240_000 });
  const [page, forbidden, stranger] = [pageOf("ann"), pageOf("mallory"), pageOf("")];
  try {
    const desk = page.object<Desk>("desk", key);
    const [ranks, notes] = [desk.watch("rank"), page.follow<Desk, "notes">("desk", key, "notes")];
    assert.equal((await ranks.next()).value, 0);
    assert.equal(await desk.note("from a page"), 1);
    assert.equal((await ranks.next()).value, 1);
    assert.deepEqual((await notes.next()).value, { key: 1, value: "from a page" });
    await assert.rejects(forbidden.object<Desk>("desk", key).rank(), { code: "DL_ERR_NOT_AUTHORIZED" });
    await assert.rejects(stranger.object<Desk>("desk", key).rank(), { code: "DL_ERR_NOT_LOGGED_IN" });
  } finally {
    for (const one of [page, forbidden, stranger]) one.close();
  }
}

async function useNode(drumline: objects.ObjectClient): Promise<void> {
  const desk = drumline.object<Desk>("desk", "kept");
  const [ranks, notes] = [desk.watch("rank"), drumline.follow<Desk, "notes">("desk", "kept", "notes")];
  assert.equal((await ranks.next()).value, 1);
  assert.equal(await desk.note("after"), 2);
  assert.equal((await ranks.next()).value, 2);
  assert.deepEqual([(await notes.next()).value?.value, (await notes.next()).value?.value], ["before", "after"]);
  await Promise.all([ranks.return(), notes.return()]);
  const hits = await all(drumline.find<Desk, "rank">("desk", "rank", { from: 1 }));
  assert.deepEqual(hits, [{ key: "kept", value: 2 }]);
  await eventually("the effect ends", async () => (await desk.events()).includes("effect hanging"));
}

const WITHOUT_OPEN = ["7bd38e7", "d0943532"];

for (const release of releases().filter((one) => !WITHOUT_OPEN.includes(one))) {
  for (const storage of ["memory", "disk"] as const) {
    test(`${release}: a directory of open with storage ${storage} still opens, and serves its clients`, async (t) => {
      const old = await oldBuild(release);
      const oldObjects = await old.objects();
      const [then, now] = [defineOffice(oldObjects, { isUp: false }), defineOffice(objects, { isUp: true })];
      const options = { data: await tempDir(), shards: 2, storage, ...LONG_TIMEOUT };
      const before = await (await old.server()).open({ ...options, objects: Object.values(then) });
      try {
        await before.object(then.Desk, "kept").note("before");
        await before.object(then.Desk, "kept").phone("hanging");
      } finally {
        await before.close();
      }

      const drumline = await server.open({ ...options, objects: Object.values(now) });
      let client: objects.ObjectClient | undefined;
      try {
        client = await oldObjects.connect(drumline.addresses.api, LONG_TIMEOUT);
        await useNode(client);
        const script = readFileSync(join(old.home, "dist", "browser.min.mjs"), "utf8");
        const [ofToday, ofRelease] = [await servePages(t, drumline, now.Desk), await servePages(t, client, then.Desk)];
        await usePage(await old.browser(), ofToday, "module");
        await usePage(await import(`data:text/javascript,${encodeURIComponent(script)}`), ofToday, "script");
        await usePage(browser, ofRelease, "old web server");
      } finally {
        client?.close();
        await drumline.close();
      }
    });
  }
}
