/** Who gets which patch, and the warnings. attach.integration.test.ts tests what intercept.ts passes on. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { once } from "node:events";
import { createServer, get } from "node:http";
import { test } from "node:test";
import { promisify } from "node:util";
import { open } from "../../deploy/server/index.js";
import { defineObject } from "../../nodehost/objects.js";
import { listening } from "../../test/kit/pages.js";
import { tempDir } from "../../test/kit/temp.js";
import { HANG_MS } from "../../test/kit/wait.js";
import { interceptServerPath } from "./intercept.js";

const urlOf = (path: string): string => JSON.stringify(new URL(`../../${path}.js`, import.meta.url).href);

async function run(program: string): Promise<{ stdout: string; stderr: string }> {
  const args = ["--input-type=module", "-e", program];
  return await promisify(execFile)(process.execPath, args, { timeout: HANG_MS });
}

/** The patches of which the program warns. */
async function warnings(program: string): Promise<string[]> {
  const { stderr } = await run(program);
  return [...stderr.matchAll(/DrumlineWarning: (.*) has no effect/g)].map(([, patch = ""]) => patch);
}

const TWO_EFFECTS = `
  const { EffectScopes } = await import(${urlOf("nodehost/objects/effects/effect-scopes")});
  const scopes = new EffectScopes({});
  for (const number of [1, 2]) scopes.enter({ number, mark() {} }, () => {});`;

test("a process that only calls connect gets no global patch", async (t) => {
  const Counter = defineObject("counter", { initial: () => ({ n: 0 }), commands: { add: ({ state }) => ++state.n } });
  const drumline = await open({ objects: [Counter], data: await tempDir(), shards: 1, timeoutMs: HANG_MS });
  t.after(() => drumline.close());
  const { stdout } = await run(`
    import assert from "node:assert/strict";
    import hooks from "node:async_hooks";
    import inspector from "node:inspector";
    const state = () => [
      Object.getOwnPropertyDescriptor(process, "emit"),
      process.emit,
      Reflect.ownKeys(process).filter((key) => String(key).includes("drumline")),
    ];
    const before = state();
    const used = [];
    inspector.Session.prototype.post = () => used.push("inspector");
    hooks.AsyncLocalStorage.prototype.run = () => used.push("AsyncLocalStorage");
    process.on("worker", () => used.push("Worker"));

    const { connect, defineObject } = await import(${urlOf("nodehost/objects")});
    const Counter = defineObject("counter", { initial: () => ({}), commands: { add() {} } });
    const client = await connect([${JSON.stringify(drumline.addresses.api)}], { keyspace: "main", timeoutMs: ${HANG_MS} });
    console.log(JSON.stringify([await client.object(Counter, "a").add(), used]));
    assert.deepEqual(state(), before);
    client.close();`);
  assert.deepEqual(JSON.parse(stdout), [1, []]);
});

test("the empty context is empty even if a request has imported the package", async () => {
  const { stdout } = await run(`
    import { AsyncLocalStorage } from "node:async_hooks";
    const request = new AsyncLocalStorage();
    await request.run("first request", async () => {
      const { inEmptyContext } = await import(${urlOf("shared/patches/empty-context")});
      console.log(request.getStore(), "/", String(inEmptyContext(() => request.getStore())));
    });`);
  assert.equal(stdout, "first request / undefined\n");
});

test("a host warns if Node has renamed the symbols of its contexts", async () => {
  const program = `
    Object.defineProperty(Symbol.prototype, "description", { get: () => "renamed" });
    const { open } = await import(${urlOf("deploy/server/index")});
    const { defineObject } = await import(${urlOf("nodehost/objects")});
    const objects = [defineObject("thing", { initial: () => ({}), commands: {} })];
    await (await open({ objects, data: ${JSON.stringify(await tempDir())}, shards: 1, timeoutMs: ${HANG_MS} })).close();`;
  assert.deepEqual(await warnings(program), ["Leaving async contexts"]);
});

test("no check warns in an ordinary process", async () => {
  const program = `
    import assert from "node:assert/strict";
    (await import(${urlOf("shared/patches/empty-context")})).warnIfAsyncContextLeaks();
    assert.ok((await import(${urlOf("shared/patches/interrupt")})).checkWatchdogCanInterrupt());
    ${TWO_EFFECTS}`;
  assert.deepEqual(await warnings(program), []);
});

test("the first effect warns if its errors can pass the wrapper", async () => {
  const lock = (object: string, name: string): string =>
    `Object.defineProperty(${object}, "${name}", { value: ${object}.${name}, writable: false, configurable: false });`;
  assert.deepEqual(await warnings(lock("process", "emit") + TWO_EFFECTS), ["Wrapping process.emit"]);
  const capture = "process.setUncaughtExceptionCaptureCallback(() => process.exit(1));";
  assert.deepEqual(await warnings(capture + TWO_EFFECTS), ["Wrapping process.emit"]);
});

test("the watchdog warns if the inspector cannot reach its host", async () => {
  const expected = ["The watchdog's use of the inspector"];
  const watch = `import(${urlOf("nodehost/objects/crashes/watchdog")}).then(({ Watchdog }) => {
    const watchdog = new Watchdog(${HANG_MS}, 1);
    watchdog.begin("room.say");
    watchdog.close();
  })`;
  const inThread = `new (await import("node:worker_threads")).Worker(${JSON.stringify(watch)}, { eval: true, execArgv: [] })`;
  assert.deepEqual(await warnings(inThread), expected);
});

test("attach warns once if the WebSockets of browser clients reach the server's routes", async (t) => {
  const server = createServer((_, response) => response.end());
  const address = await listening(t, server);
  t.after(interceptServerPath(server, "/objects", { onUpgrade: assert.ifError, onClientRequest: assert.ifError }));
  Reflect.set(server, "shouldUpgradeCallback", () => false);
  const warn = t.mock.method(process, "emitWarning", () => {});
  const counts: number[] = [];
  for (const connection of ["close", "Upgrade", "Upgrade"]) {
    const headers = { connection, upgrade: "websocket" };
    const [response] = await once(get(`http://${address}/objects`, { headers, agent: false }), "response");
    response.destroy();
    counts.push(warn.mock.callCount());
  }
  assert.deepEqual(counts, [0, 1, 1]);
  assert.match(String(warn.mock.calls[0]?.arguments[0]), /WebSockets of \/objects has no effect/);
});
