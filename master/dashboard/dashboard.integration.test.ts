/** Tests the dashboard over HTTP: its files and headers, and that every master of a real deployment shows it. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { gunzipSync } from "node:zlib";
import { createRealEnv } from "../../shared/env/real-env.js";
import { OpError } from "../../shared/errors.js";
import { MASTER_SERVICE } from "../../shared/wire/index.js";
import { Deployment } from "../../test/kit/deployment.js";
import { eventually } from "../../test/kit/wait.js";
import { createDashboardHandler, type DashboardResponse } from "./index.js";

const env = createRealEnv();
const text = (page: DashboardResponse | undefined): string => Buffer.from(page?.body ?? []).toString();

test("files are served with a policy that allows no other scripts; other paths are refused", async () => {
  const dashboard = createDashboardHandler({ env, ask: async () => "{}" });
  const index = await dashboard({ url: "/", headers: {} });
  assert.equal(index?.status, 200);
  const html = text(index);
  assert.doesNotMatch(
    html,
    /<style|style=|<script[^>]*>[^<]| on\w+=|https?:/,
    "nothing inline, nothing from elsewhere",
  );
  const policy = index?.headers["content-security-policy"] ?? "";
  assert.match(policy, /default-src 'none'; script-src 'self'; style-src 'self'/);
  assert.doesNotMatch(policy, /unsafe|\*/);
  const scripts = new Set(["app.js"]);
  for (const script of scripts) {
    const page = await dashboard({ url: `/${script}`, headers: {} });
    assert.match(page?.headers["content-type"] ?? "", /^text\/javascript/, script);
    for (const [, name = ""] of text(page).matchAll(/from "\.\/([^"]+)"/g)) scripts.add(name);
  }
  assert.ok(scripts.size > 4);
  for (const [, name = ""] of html.matchAll(/(?:href|src)="([^"#]+)"/g)) {
    assert.equal((await dashboard({ url: `/${name}`, headers: {} }))?.status, 200, name);
  }
  for (const url of ["/../index.ts", "/page/app.js", "/constructor", "/%2e%2e/package.json", "//etc/passwd"]) {
    assert.equal(await dashboard({ url, headers: {} }), undefined, url);
  }
});

test("several viewers share one query; errors keep their code", async () => {
  let asked = 0;
  const dashboard = createDashboardHandler({
    env,
    ask: async (question) => {
      asked += 1;
      if (question === "overview") return JSON.stringify({ text: "a".repeat(5_000) });
      if (question === "early") return undefined;
      if (question === "bug") throw new Error("secret detail");
      throw new OpError(question === "shard/9" ? "DL_ERR_SHARD_NOT_FOUND" : "DL_ERR_INVALID_ARGUMENT", question);
    },
  });
  const get = (url: string) => dashboard({ url, headers: { "accept-encoding": "br, gzip" } });
  const pages = await Promise.all(Array.from({ length: 20 }, () => get("/api/overview")));
  assert.equal(asked, 1);
  assert.equal(pages[7]?.headers["content-encoding"], "gzip");
  assert.ok((pages[7]?.body.length ?? 0) < 500);
  assert.equal(JSON.parse(gunzipSync(pages[7]?.body ?? "").toString()).text.length, 5_000);
  const statusAndCode = async (url: string) => {
    const page = await get(url);
    const { code, message } = JSON.parse(text(page));
    assert.doesNotMatch(message, /secret/);
    return [page?.status, code];
  };
  assert.deepEqual(await statusAndCode("/api/shard/9"), [404, "DL_ERR_SHARD_NOT_FOUND"]);
  assert.deepEqual(await statusAndCode("/api/x?y=1"), [400, "DL_ERR_INVALID_ARGUMENT"]);
  assert.deepEqual(await statusAndCode("/api/early"), [503, "DL_ERR_NOT_LEADER"]);
  assert.deepEqual(await statusAndCode("/api/bug"), [500, "DL_ERR_INTERNAL"]);
});

test("every master of a deployment shows the same hosts and shards, by their names", async (t) => {
  const d = await Deployment.open(t, 3);
  await d.call(MASTER_SERVICE.createShard, { app: "kv", voters: 3, key: "k", count: 2 });
  await d.allHealthy();
  await eventually("the size of a shard is reported", async () => {
    const { shards } = await d.call(MASTER_SERVICE.listShards, {});
    return shards.every(({ load }) => (load?.sizeBytes ?? 0) > 0);
  });
  for (const { api } of d.masters.values()) {
    const ask = (question: string) => eventually(question, async () => JSON.parse(await api.look(question)));
    const { hosts, names, shardCounts, events } = await ask("overview");
    assert.deepEqual(hosts.map((host: { readonly hostId: string }) => names[host.hostId]).sort(), [
      "host-0",
      "host-1",
      "host-2",
    ]);
    assert.equal(shardCounts.healthy, 2);
    assert.ok(events.length > 0);
    const { shard, operations } = await ask("shard/1");
    assert.equal(shard.replicas.length, 3);
    assert.deepEqual([operations[0].kind, operations[0].state], ["create", "done"]);
  }
});
