/**
 * Builds a Next application whose route and server page use `connect` or `open`, as the argument says, and runs it with
 * pages attached.
 * Next sends telemetry and asks a registry for advisories, unless it is told not to.
 */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { existsSync, mkdirSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { open } from "drumline/server";
import { Counter, pageOf } from "./counter.mjs";
import { finish, listen, restartTimeLimit } from "./kit.mjs";

Object.assign(process.env, { NEXT_TELEMETRY_DISABLED: "1", NEXT_IGNORE_INCORRECT_LOCKFILE: "1", CI: "1" });
const uses = process.argv[2];
const root = fileURLToPath(new URL("..", import.meta.url));
const dir = join(root, `next-with-${uses}`);
const options = { data: join(process.cwd(), "data"), shards: 1, timeoutMs: 60_000, reuse: true };
const config = {
  experimental: { agentUpgrade: false, cpus: 1, turbopackMinify: false, turbopackSourceMaps: false },
  turbopack: { root },
};

const clients = {
  connect: `import { connect } from "drumline/objects";
    export const drumline = () => connect(process.env.DRUMLINE_HOSTS, { timeoutMs: 60_000 });`,
  open: `export async function drumline() {
      const { open } = await import(/* webpackIgnore: true */ "drumline/server");
      return open({ objects: [Counter], ...${JSON.stringify(options)} });
    }`,
};
const files = {
  "package.json": '{ "type": "module" }',
  "next.config.js": `export default ${JSON.stringify(config)};`,
  "drumline.js": `import { defineObject } from "drumline/objects";
    export const Counter = defineObject("counter", {
      initial: () => ({ count: 0 }),
      commands: { add: ({ state }) => ++state.count },
    });
    ${clients[uses]}`,
  // Next answers the upgrades of all paths that have a route.
  "app/[key]/route.js": `import { Counter, drumline } from "../../drumline.js";
    export const POST = async (_, { params }) =>
      Response.json(await (await drumline()).object(Counter, (await params).key).add());`,
  "app/layout.js": "export default ({ children }) => <html><body>{children}</body></html>;",
  "app/page.js": `"use client";
    import { connect } from "drumline/browser";
    import { useWatch } from "drumline/react";
    const drumline = connect("/objects");
    export default function Page() {
      return <p>{useWatch(drumline.object("counter", "a"), "caller").value ?? "not known yet"}</p>;
    }`,
  "app/on/server/page.js": `import { connection } from "next/server";
    import { Counter, drumline } from "../../../drumline.js";
    export default async function Page() {
      await connection();
      return <p>{await (await drumline()).object(Counter, "a").add()}</p>;
    }`,
};
for (const [path, text] of Object.entries(files)) {
  mkdirSync(dirname(join(dir, path)), { recursive: true });
  writeFileSync(join(dir, path), text);
}
const command = [join(root, "node_modules/next/dist/bin/next"), "build"];
const built = spawnSync(process.execPath, command, { cwd: dir, encoding: "utf8", timeout: 600_000 });
restartTimeLimit();
assert.equal(built.status, 0, built.stdout + built.stderr);
assert.doesNotMatch(built.stdout + built.stderr, /warning/i);
assert.equal(existsSync(options.data), false, "the build has opened nothing");

// Next logs to stdout, which is for the verdict.
console.log = console.error;
const { default: next } = await import("next");
const app = next({ dir });
await app.prepare();
const server = createServer(app.getRequestHandler());
const port = await listen(server);
const add = async () => (await fetch(`http://127.0.0.1:${port}/a`, { method: "POST" })).text();

if (uses === "connect") process.env.DRUMLINE_HOSTS = (await open({ objects: [Counter], ...options })).addresses.api;
assert.deepEqual([await add(), await add()], ["1", "2"]);
const drumline = await open({ objects: [Counter], ...options });
drumline.attach(server, { path: "/objects", types: [Counter], authenticate: () => "ann" });
assert.equal(await pageOf(port, "").object("counter", "a").add(), 3);
assert.equal(await add(), "4");
const html = async (path) => (await fetch(`http://127.0.0.1:${port}${path}`)).text();
assert.match(await html("/"), /<p>not known yet<\/p>/);
assert.match(await html("/on/server"), /<p>5<\/p>/);
await finish(drumline);
