/** Machines at a distance, with certificates, and default settings apart from `downAfter`. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { connect } from "node:http2";
import { test } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import { createSecureContext } from "node:tls";
import { operationCall } from "../../shared/objects/operations.js";
import { CALLS } from "../../shared/wire/index.js";
import { until } from "../kit/callers.js";
import { type LinkEnd, type Machines, withMachines } from "../kit/machines.js";
import { Archive, Ledger } from "./bulk-app.js";
import {
  DISTANCE_TEST,
  farThird,
  lossyRegions,
  PATIENT,
  placesOf,
  prepareCopy,
  settle,
  startCallers,
  untilAll,
} from "./distance.js";

const RUN = { settings: "downAfter: 10s\n", settleMs: 30_000 };
const OPTIONS = { tls: true, settings: RUN.settings, app: "bulk-app" };

/** Resolves to the shard of the archive. */
async function fillArchive(world: Machines, megabytes: number): Promise<number> {
  const client = await world.connect(PATIENT);
  try {
    for (let i = 0; i < megabytes; i++) await client.object(Archive, "large").addMegabyte();
    return (await client.inspect("archive", "large")).shardId;
  } finally {
    client.close();
  }
}

test("four machines 80 ms apart with 1 % loss serve for five minutes, and repair a loss", DISTANCE_TEST, (t) =>
  lossyRegions(t, { ...RUN, watchMs: 300_000 }),
);

test("a far machine delays no command and is not called slow, and leaders return from it", DISTANCE_TEST, (t) =>
  // A host counts as slow after a minute.
  farThird(t, { ...RUN, watchMs: 70_000 }, async (world) => {
    const client = await world.connect();
    t.after(() => client.close());
    const times: number[] = [];
    for (let i = 0; i < 100; i++) {
      const beganMs = performance.now();
      await client.object(Ledger, `timed-${i}`).add(i);
      times.push(Math.round(performance.now() - beganMs));
    }
    times.sort((a, b) => a - b);
    t.diagnostic(`commands: median ${times[50]} ms, 90th percentile ${times[90]} ms`);
    assert.ok(Number(times[90]) < 80);
    await world.a.crash();
    await pause(3_000);
    world.a.serve();
    await settle(world, { settleMs: 3_000 });
    await untilAll(world, "the leaders are near again", ({ leader }) => leader !== world.c.at);
  }),
);

test("each of three sites is cut off and returns, and the voters span three sites again", DISTANCE_TEST, (t) => {
  const zones = ["a", "b", "c", "a", "b"];
  const siteOf = (end: LinkEnd) => (end === "client" ? end : zones[end.at]);
  return withMachines(t, { ...OPTIONS, zones }, async (world) => {
    await world.setLinks((one, other) => ({ roundTripMs: siteOf(one) === siteOf(other) ? 2 : 80 }));
    await world.found();
    for (const machine of world.all.slice(3)) machine.serve();
    const callers = await startCallers(t, world);
    await settle(world, { settleMs: 3_000 });
    for (const site of ["a", "b", "c"]) {
      const cutMs = performance.now();
      const tell = (what: string) => t.diagnostic(`${site}: ${what} at ${Math.round(performance.now() - cutMs)} ms`);
      for (const inside of world.all.filter((end) => siteOf(end) === site)) {
        for (const end of [...world.all, "client" as const]) if (siteOf(end) !== site) world.cut(inside, end);
      }
      await callers.goOn(`without site ${site}`);
      tell("all keys served");
      await untilAll(world, `the voters leave site ${site}`, ({ voters }) => voters.every((at) => zones[at] !== site));
      tell("repaired");
      world.heal();
      await untilAll(
        world,
        "the voters span three sites",
        ({ voters }) =>
          voters
            .map((at) => zones[at])
            .sort()
            .join() === "a,b,c",
      );
      tell("spread again");
      await settle(world, { settleMs: 3_000 });
    }
    t.diagnostic(`failed calls: ${callers.failures.join("; ") || "none"}`);
    await callers.verify(() => world.connect());
  });
});

test("a snapshot of 100 MB on a line of 20 Mbit/s changes no leader and fails no call", DISTANCE_TEST, (t) =>
  withMachines(t, { ...OPTIONS, zones: ["a", "b", "c", "d"] }, async (world) => {
    // Unlike BBR, CUBIC fills the queue of the line, in which the heartbeats wait, too.
    const cubic = 'ip route replace "$0" dev eth0 congctl cubic && exec "$@"';
    for (const machine of world.all) machine.wrap("sh", "-c", cubic, machine.address.replace(/\d+$/, "0/24"));
    await world.found(8);
    world.machine(3).serve();
    const shardId = await fillArchive(world, 100);
    await until("the fourth machine leads", async () => (await placesOf(world)).some(({ leader }) => leader === 3));
    // Otherwise the masters may move a leader on purpose, to even out what the ordered move changes.
    await world.admin.changeKeyspace("main", { place: ["balance=off"], ...PATIENT });
    await settle(world, { settleMs: 5_000 });
    const { target, move } = await prepareCopy(world, shardId);
    await world.setLinks(() => ({ roundTripMs: 60, megabits: 20 }));
    const callers = await startCallers(t, world);
    const terms = async () => [
      (await world.admin.detailed.status(PATIENT)).term,
      ...(await placesOf(world)).map(({ leaderTerm }) => leaderTerm),
    ];
    const [before, received, beganMs] = [await terms(), target.receivedBytes, performance.now()];
    await move();
    t.diagnostic(`${target.receivedBytes - received} bytes in ${Math.round(performance.now() - beganMs)} ms`);
    assert.ok(target.receivedBytes - received > 100e6);
    assert.deepEqual(await terms(), before);
    assert.deepEqual(callers.failures.map(String), []);
    await callers.verify(() => world.connect());
  }),
);

test("a thousand clients that stop reading an export cost their host bounded memory", DISTANCE_TEST, (t) =>
  withMachines(t, { ...OPTIONS, zones: ["a", "b", "c"] }, async (world) => {
    await world.found(1);
    const shardId = await fillArchive(world, 10);
    const leader = world.machine((await placesOf(world))[0]?.leader ?? 0);
    const peakOf = (pid: number) => Number(/VmHWM:\s+(\d+)/.exec(readFileSync(`/proc/${pid}/status`, "utf8"))?.[1]);
    const peakMiB = () => Math.round(leader.children().reduce((sum, pid) => sum + peakOf(pid), 0) / 1_024);
    const before = peakMiB();
    const rows = { type: "archive", key: "large", collection: "rows", after: undefined };
    const { type, name, args } = operationCall(shardId, "rows", rows);
    const calls = Array.from({ length: 32 }, (_, i) => ({ id: i + 1, objectCall: { shardId, type, name, args } }));
    const message = CALLS.requestSerialize({ calls });
    const head = Buffer.alloc(5);
    head.writeUInt32BE(message.length, 1);
    const [ca, cert, key] = Object.values(world.tls ?? {}).map((file) => readFileSync(file));
    const secureContext = createSecureContext({ ca, cert, key });
    for (let count = 1; count <= 1_000; count++) {
      // Each asks for a whole window of pages. Its own buffers are small, which leaves the most to the host.
      const session = connect(`https://${leader.address}:7501`, { secureContext }).on("error", () => {});
      t.after(() => session.destroy());
      const stream = session.request({ ":method": "POST", ":path": CALLS.path, "content-type": "application/grpc" });
      stream.on("error", () => {}).write(Buffer.concat([head, message]));
      await once(stream, "response");
      if (![1, 100, 1_000].includes(count)) continue;
      await pause(3_000);
      t.diagnostic(`${count} clients: ${peakMiB() - before} MiB more at the peak`);
      assert.ok(peakMiB() - before < 600 + count / 2);
    }
    const callers = await startCallers(t, world);
    await callers.verify(() => world.connect());
  }),
);

test("beyond the range of the defaults, status names the round trip and the setting", DISTANCE_TEST, (t) =>
  withMachines(t, OPTIONS, async (world) => {
    await world.found();
    await world.setLinks((...ends) => ({ roundTripMs: ends.includes(world.c) ? 270 : 2 }));
    const note = /network +.* 2\d\d ms.* set rttMs to 300 .*/;
    t.diagnostic(
      await until(
        "status has the note",
        async () => note.exec(await pause(3_000).then(() => world.a.succeeds("status")))?.[0],
      ),
    );
  }),
);
