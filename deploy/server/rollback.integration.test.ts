/** What the readers of a single-process deployment see of a rollback, and of a restore from a backup. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { get } from "node:http";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { type TestContext, test } from "node:test";
import { collection, connect, defineObject } from "../../nodehost/objects.js";
import { silentLogger } from "../../shared/env/env.js";
import { runCaptured } from "../../test/kit/backups.js";
import { collect, pageOf, userOf, webServer } from "../../test/kit/pages.js";
import { tempDir } from "../../test/kit/temp.js";
import { eventually, HANG_MS } from "../../test/kit/wait.js";
import { open } from "./index.js";

const roomOf = (version: number) =>
  defineObject("room", {
    version,
    initial: () => ({ count: 0 }),
    collections: { messages: collection<string, number>({ follow: true }) },
    args: { say: [String] },
    authorize: () => true,
    commands: {
      say({ state, collections }, text: string) {
        state.count += 1;
        collections.messages.append(text);
      },
    },
    queries: { count: ({ state }) => state.count },
  });

async function site(t: TestContext, data: string, version: number) {
  const Room = roomOf(version);
  const drumline = await open({
    objects: [Room],
    data,
    shards: 1,
    ports: 0,
    objectsPort: 0,
    timeoutMs: HANG_MS,
    logger: silentLogger,
  });
  t.after(() => drumline.close());
  const { server, url } = await webServer(t);
  // The regular check of logins would renew the watches, too.
  drumline.attach(server, {
    path: "/objects",
    types: [Room],
    authenticate: userOf,
    recheckMs: 10 * HANG_MS,
    logger: silentLogger,
  });
  return { drumline, room: drumline.object(Room, "a"), page: pageOf(t, url, "ann") };
}

/** Collects the lines of a stream of server-sent events. */
async function eventsOf(t: TestContext, url: string): Promise<string[]> {
  const request = get(url, { headers: { accept: "text/event-stream" } });
  t.after(() => request.destroy());
  const [response] = await once(request, "response");
  return collect(createInterface(response)).all;
}

test("watch and follow fail for an object that the rolled-back code refuses", async (t) => {
  const data = await tempDir();
  const released = await site(t, data, 2);
  await released.room.say("of version 2");
  await released.drumline.close();
  const { page } = await site(t, data, 1);
  const code = "DL_ERR_VERSION";
  await assert.rejects(page.object<ReturnType<typeof roomOf>>("room", "a").watch("count").next(), { code });
  await assert.rejects(page.follow("room", "a", "messages").next(), { code });
});

test("watches move to a promoted copy, and every follow fails", async (t) => {
  const [data, backup] = [await tempDir(), join(await tempDir(), "backup")];
  const { drumline, room, page } = await site(t, data, 1);
  const run = async (...args: string[]): Promise<void> => {
    const { code, err } = await runCaptured(...args, "--master", data);
    assert.equal(code, 0, err);
  };
  await room.say("saved");
  await drumline.object<ReturnType<typeof roomOf>>("room", "b").say("same in both");
  await run("backup", "create", "--download", backup);
  await room.say("lost");
  const unchanged = collect(page.follow("room", "b", "messages"));
  await eventually("the page has the row", () => unchanged.all[0]);
  const counts = collect(page.object<ReturnType<typeof roomOf>>("room", "a").watch("count"));
  const rows = collect(page.follow("room", "a", "messages"));
  await eventually("the page has both", () => counts.all.at(-1) === 2 && rows.all.length === 2);
  const client = await connect(drumline.addresses.api, { timeoutMs: HANG_MS });
  t.after(() => client.close());
  const callers = [drumline, client];
  const watches = callers.map((one) => collect(one.object<ReturnType<typeof roomOf>>("room", "a").watch("count")));
  const follows = callers.map((one) => collect(one.follow("room", "a", "messages")));
  const url = `http://${drumline.addresses.objects}/main/room/a`;
  const [httpCounts, httpRows] = [await eventsOf(t, `${url}/count`), await eventsOf(t, `${url}/messages/follow`)];
  await eventually("all have read", () => watches.every(({ all }) => all[0]) && follows.every(({ all }) => all[1]));

  await run("restore", "--from", backup, "--keyspace", "main", "--as", "copy");
  await run("keyspace", "delete", "main", "--yes");
  await run("keyspace", "promote", "copy", "--as", "main", "--yes");
  await eventually("the watch has the copy", () => counts.all.at(-1) === 1);
  assert.equal(Object(await eventually("the follow fails", () => rows.error)).code, "DL_ERR_OBJECT_REPLACED");
  for (const follow of [...follows, unchanged])
    assert.equal(
      Object(await eventually("a client's follow fails", () => follow.error)).code,
      "DL_ERR_OBJECT_REPLACED",
    );
  await eventually("the follow over HTTP fails", () => httpRows.some((line) => line.includes("OBJECT_REPLACED")));
  const values = () => [
    ...watches.map(({ all }) => all.join()),
    httpCounts.flatMap((line) => line.match(/^data: (.*)/)?.[1] ?? []).join(),
  ];
  await eventually("all watches have the copy", () => values().every((seen) => seen === "2,1"));
  await room.say("new");
  await eventually("all watches see a new write", () => values().every((seen) => seen === "2,1,2"));
});
