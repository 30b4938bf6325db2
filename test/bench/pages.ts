/**
 * Measures pages that follow one room through one web server: `npm run bench -- --rows pages`. The server has the
 * deployment in its process. The pages use the real client, all in a second process. Arguments: the number of pages
 * (default 5000), then messages per second (default 1 2 5 20).
 */
import assert from "node:assert/strict";
import { fork } from "node:child_process";
import { once } from "node:events";
import { mkdtemp } from "node:fs/promises";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as pause } from "node:timers/promises";
import { WebSocket } from "ws";
import { collection, defineObject } from "../../nodehost/objects.js";
import { connect } from "../../shared/client/web/browser/index.js";
import { removeUnlessCrashed } from "./crashes.js";

const ROUND_SECONDS = 5;
/** Pages that connect at the same time, which must fit the backlog of the listening socket. */
const WAVE = 250;
const TEXT = "x".repeat(100);

const Room = defineObject("room", {
  initial: () => ({}),
  collections: { messages: collection<{ atMs: number; text: string }>({ follow: true }) },
  authorize: () => true,
  commands: { say: ({ collections }, atMs: number) => collections.messages.append({ atMs, text: TEXT }) },
});

/** The same in all processes of a machine. */
const nowMs = (): number => Number(process.hrtime.bigint()) / 1e6;

/** Answers each number of rows with the delays since the last answer, when all pages have that many. */
async function runPages(url: string, count: number): Promise<void> {
  let delays: number[] = [];
  let received = 0;
  const follow = async (user: number): Promise<void> => {
    let last = 0;
    const page = connect(`${url}?${user}`, { WebSocket });
    for await (const { key, value } of page.follow<typeof Room, "messages">("room", "lobby", "messages")) {
      assert.equal(key, ++last);
      received += 1;
      delays.push(nowMs() - value.atMs);
    }
  };
  process.on("disconnect", () => process.exit());
  for (let user = 1; user <= count; user++) {
    void follow(user);
    while (user % WAVE === 0 && received < user) await pause(5);
  }
  for (let rows = 1; ; [rows] = await once(process, "message")) {
    while (received < rows * count) await pause(5);
    const sorted = delays.toSorted((a, b) => a - b);
    delays = [];
    process.send?.([0.5, 0.99].map((share) => Math.round(sorted[Math.floor(share * sorted.length)] ?? 0)));
  }
}

async function runServer(count: number, rates: readonly number[]): Promise<void> {
  const { open } = await import("../../deploy/server/index.js");
  const data = await mkdtemp(join(tmpdir(), "drumline-pages-"));
  const drumline = await open({ objects: [Room], data, shards: 1, timeoutMs: 120_000 });
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const { stats } = drumline.attach(server, { path: "/", types: [Room], authenticate: ({ url }) => url });
  const room = drumline.object(Room, "lobby");
  let rows = await room.say(nowMs());
  const mib = (): number => Math.round(process.memoryUsage.rss() / 2 ** 20);
  const [beginMs, beginMib] = [nowMs(), mib()];
  const url = `ws://127.0.0.1:${(server.address() as AddressInfo).port}/`;
  const pages = fork(process.argv[1] ?? "", ["pages", url, `${count}`]);
  pages.once("exit", (code) => assert.equal(code, 0, "the process of the pages failed"));
  await once(pages, "message");
  const seconds = ((nowMs() - beginMs) / 1_000).toFixed(1);
  console.log(`${count} pages follow after ${seconds} s; the server grew from ${beginMib} to ${mib()} MiB`);
  for (const rate of rates) {
    const [startMs, cpu] = [nowMs(), process.cpuUsage()];
    const said: Promise<number>[] = [];
    for (let i = 0; i < rate * ROUND_SECONDS; i++) {
      const dueMs = startMs + (i * 1_000) / rate;
      await pause(Math.max(0, dueMs - nowMs()));
      said.push(room.say(dueMs));
    }
    rows = Math.max(rows, ...(await Promise.all(said)));
    pages.send(rows);
    const [[p50, p99]] = await once(pages, "message");
    const { user, system } = process.cpuUsage(cpu);
    const each = ((user + system) / (said.length * count)).toFixed(1);
    console.log(
      `${rate} messages/s: from the call to a page ${p50} ms, p99 ${p99} ms; server ${each} µs for each row and page`,
    );
  }
  const { pages: connected, upstreams, cutOff } = stats();
  const lost = Object.values(cutOff).reduce((sum, n) => sum + n);
  console.log(`${connected} pages, ${upstreams} upstream, ${lost} cut off, ${mib()} MiB`);
  pages.disconnect();
  await once(pages, "exit");
  await drumline.close();
  server.close();
  removeUnlessCrashed(data);
}

if (process.argv[2] === "pages") await runPages(process.argv[3] ?? "", Number(process.argv[4]));
else {
  const [count = 5_000, ...rates] = process.argv.slice(2).map(Number);
  await runServer(count, rates.length > 0 ? rates : [1, 2, 5, 20]);
}
