/** Tests `open` with `reuse`. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { symlinkSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { WebSocket } from "ws";
import { collection, defineObject, type ObjectDefinition } from "../../nodehost/objects.js";
import { connect } from "../../shared/client/web/browser/index.js";
import { silentLogger } from "../../shared/env/env.js";
import { tempDir } from "../../test/kit/temp.js";
import { eventually, HANG_MS } from "../../test/kit/wait.js";
import { type OpenDeploymentOptions, open } from "./index.js";
import { openOrReuse } from "./reuse.js";

function opener(t: TestContext, data: string) {
  return async (objects: ObjectDefinition[], more: Partial<OpenDeploymentOptions> = {}) => {
    const drumline = await open({ objects, data, shards: 1, timeoutMs: HANG_MS, reuse: true, ...more });
    t.after(() => drumline.close());
    return drumline;
  };
}

/** One edition of a module. Only the edition "new" can run its timer. */
function jobOf(edition: string, run: (name: string) => Promise<void> = async () => {}, concurrency = 1) {
  return defineObject("job", {
    initial: () => ({ notes: [] as string[] }),
    commands: {
      begin({ start, schedule, now }) {
        for (const name of ["running", "waiting"]) start("work", name);
        schedule("tick", now, "tick");
      },
      tick({ state }) {
        if (edition !== "new") throw new Error(`a bug of ${edition}`);
        state.notes.push("tick");
      },
    },
    queries: { read: ({ state }) => [edition, ...state.notes.toSorted()].join() },
    effects: {
      work: {
        concurrency,
        attempts: 1,
        async run(_, name: string) {
          await run(name);
          return `${name} ran ${edition}`;
        },
        done({ state }, result: string) {
          state.notes.push(`${result} and ended ${edition}`);
        },
      },
    },
  });
}

test("calls, watches, and waiting timers and effects use the new code, and a running effect finishes", async (t) => {
  const reopen = opener(t, await tempDir());
  const seen: string[] = [];
  let finish: (() => void) | undefined;
  const hold = (): Promise<void> =>
    new Promise((resolve) => {
      finish = resolve;
    });
  const Old = jobOf("old", hold);
  const drumline = await reopen([Old], { logger: silentLogger, onError: () => void seen.push("old handler") });
  const job = drumline.object(Old, "a");
  const watch = job.watch("read");
  assert.equal((await watch.next()).value, "old");
  await job.begin();
  await eventually("the effect runs and the timer has failed", () => finish !== undefined && seen.length > 0);

  const onError = (): void => void seen.push("new handler");
  assert.equal(await reopen([jobOf("new", undefined, 2)], { logger: silentLogger, onError }), drumline);
  await eventually("the waiting work", async () => (await job.read()) === "new,tick,waiting ran new and ended new");
  finish?.();
  const all = "new,running ran old and ended new,tick,waiting ran new and ended new";
  for (let answer = ""; answer !== all;) {
    answer = (await watch.next()).value ?? "";
    assert.doesNotMatch(answer, /^old,/);
  }
  await watch.return();
  await reopen([jobOf("third")], { logger: silentLogger, onError });
  await assert.rejects(job.tick(), /a bug of third/);
  assert.equal(seen.at(-1), "new handler");
});

test("types come and go, and a new version migrates and gets its index while commands are in flight", async (t) => {
  const reopen = opener(t, await tempDir());
  let onAdd = (): void => {};
  const First = defineObject("counter", {
    initial: () => ({ n: 0 }),
    commands: {
      add({ state }) {
        onAdd();
        return ++state.n;
      },
    },
  });
  const Second = defineObject("counter", {
    version: 2,
    initial: () => ({ total: 0 }),
    migrate: (old: { n: number }) => ({ total: old.n }),
    indexes: { total: (state) => state.total },
    commands: { add: ({ state }) => ++state.total },
  });
  const drumline = await reopen([First, jobOf("old")]);
  let reopened: Promise<unknown> | undefined;
  onAdd = () => {
    reopened ??= reopen([Second]);
  };
  const counter = drumline.object(First, "a");
  const counts = await Promise.all(Array.from({ length: 2_000 }, () => counter.add()));
  await reopened;
  assert.deepEqual([new Set(counts).size, await counter.add()], [2_000, 2_001]);
  await assert.rejects(drumline.keys("job").next(), /there is no object "job"/);
  const hit = await eventually("the index", () =>
    drumline
      .find(Second, "total")
      .next()
      .catch(() => undefined),
  );
  assert.deepEqual(hit.value, { key: "a", value: 2_001 });
  await eventually("the version is announced", async () =>
    JSON.stringify((await drumline.status())[0]?.versions).includes('{"counter":2}'),
  );
});

test("callers share one deployment by its real directory, also concurrently and from another copy of the package", async (t) => {
  const folder = await tempDir();
  symlinkSync(folder, join(folder, "link"));
  const data = join(folder, "data");
  const [reopen, Job] = [opener(t, data), jobOf("old")];
  const warnings: string[] = [];
  const logger = { ...silentLogger, warn: (_: object, text: string) => void warnings.push(text) };
  const [first, second] = await Promise.all([
    reopen([Job], { logger }),
    reopen([Job], { logger, data: join(folder, "link/data") }),
  ]);
  assert.equal(first, second);
  const copy: { openOrReuse: typeof openOrReuse } = await import(new URL("./reuse.js?copy", import.meta.url).href);
  assert.notEqual(copy.openOrReuse, openOrReuse);
  const options = { objects: [jobOf("new")], data, reuse: true, logger, shards: 1, timeoutMs: HANG_MS };
  assert.equal(await copy.openOrReuse(data, options, () => assert.fail("opened again")), first);

  await assert.rejects(reopen([Job], { reuse: false }), { code: "DL_ERR_DIRECTORY_LOCKED", message: /reuse: true/ });
  await assert.rejects(reopen([Job, jobOf("twin")]), { code: "DL_ERR_APP_INVALID" });
  await assert.rejects(reopen([Job], { reuse: "yes" as never }), { code: "DL_ERR_INVALID_CONFIG" });
  assert.equal(await first.object(Job, "a").read(), "new");
  for (const _ of [1, 2]) await reopen([Job], { logger, ports: 0, shards: 3 });
  assert.deepEqual(
    warnings.filter((text) => text.startsWith("reuse")),
    ["reuse cannot change ports, shards of the running deployment: restart the process for that"],
  );

  void first.close();
  const [third, fourth] = await Promise.all([reopen([Job]), reopen([Job])]);
  assert.deepEqual([third === first, third === fourth, await third.object(Job, "a").read()], [false, true, "old"]);
});

test("a caller that waits for a failing start opens the directory itself", async (t) => {
  const reopen = opener(t, await tempDir());
  const failing = assert.rejects(reopen([jobOf("a"), jobOf("b")]), { code: "DL_ERR_APP_INVALID" });
  const Job = jobOf("new");
  assert.equal(await (await reopen([Job])).object(Job, "a").read(), "new");
  await failing;
});

test("a browser client gets no row that the new authorize refuses, although the state is the same", async (t) => {
  const reopen = opener(t, await tempDir());
  const roomOf = (isPrivate: boolean) =>
    defineObject("room", {
      initial: () => ({ members: [] as string[] }),
      collections: { messages: collection<string>({ follow: true }) },
      args: { join: [String], say: [String] },
      authorize: (caller, _key, _name, { state }) => state.members.includes(caller ?? "") || !isPrivate,
      commands: {
        join: ({ state }, name: string) => state.members.push(name),
        say: ({ collections }, text: string) => collections.messages.append(text),
      },
    });
  const Room = roomOf(false);
  const drumline = await reopen([Room]);
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  t.after(() => server.close());
  drumline.attach(server, { path: "/objects", types: [Room], authenticate: ({ url = "" }) => url.split("=")[1] });
  const [ann, bob] = ["ann", "bob"].map((name) => {
    const page = connect(`ws://127.0.0.1:${(server.address() as AddressInfo).port}/objects?user=${name}`, {
      WebSocket,
    });
    t.after(() => page.close());
    return page.follow<typeof Room>("room", "a", "messages");
  });
  const room = drumline.object(Room, "a", { caller: "ann" });
  await room.join("ann");
  await room.say("public");
  assert.deepEqual([(await ann?.next())?.value?.value, (await bob?.next())?.value?.value], ["public", "public"]);
  await room.say("shared");
  assert.deepEqual([(await ann?.next())?.value?.value, (await bob?.next())?.value?.value], ["shared", "shared"]);
  await reopen([roomOf(true)]);
  await room.say("secret");
  assert.equal((await ann?.next())?.value?.value, "secret");
  await assert.rejects(async () => await bob?.next(), { code: "DL_ERR_NOT_AUTHORIZED" });
});
