/** Machines with high network latency, with certificates, and default settings apart from `downAfter`. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { connect } from "node:http2";
import { Duplex } from "node:stream";
import { test } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import { connect as connectTls, createSecureContext } from "node:tls";
import { LIMITS } from "../../../shared/limits.js";
import { encodeShardOperationCall } from "../../../shared/objects/operations.js";
import { CALLS_STREAM_METHOD } from "../../../shared/wire/index.js";
import { Archive, Ledger } from "../../kit/bulk-app.js";
import { until } from "../../kit/callers.js";
import { type LinkEnd, type Machines, withMachines } from "../../kit/machines.js";
import {
  DISTANCE_TEST,
  farThird,
  LONG_TIMEOUT,
  lossyRegions,
  placesOf,
  prepareCopy,
  settle,
  startCallers,
  untilAll,
} from "./distance.js";

const RUN = { settings: "downAfter: 10s\n", shards: 4, settleMs: 50_000 };
const OPTIONS = { tls: true, settings: RUN.settings, app: "bulk-app" };

/** Fills an archive in this shard, and resolves to its key. */
async function fillArchive(world: Machines, shardId: number, megabytes: number): Promise<string> {
  const client = await world.connect(LONG_TIMEOUT);
  try {
    let key = 0;
    while ((await client.inspect("archive", `${key}`)).shardId !== shardId) key += 1;
    for (let i = 0; i < megabytes; i++) await client.object(Archive, `${key}`).addMegabyte();
    return `${key}`;
  } finally {
    client.close();
  }
}

/** Unlike BBR, CUBIC fills the queue of the line, in which the heartbeats wait, too. */
function useCubic(world: Machines): void {
  const cubic = 'ip route replace "$0" dev eth0 congctl cubic && exec "$@"';
  for (const machine of world.all) machine.wrap("sh", "-c", cubic, machine.address.replace(/\d+$/, "0/24"));
}

/** The terms of the masters and of all shards. */
async function termsOf(world: Machines): Promise<number[]> {
  const { term } = await world.admin.detailed.status(LONG_TIMEOUT);
  return [term, ...(await placesOf(world)).map(({ leaderTerm }) => leaderTerm)];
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
    for (let key = 0; key < 20; key++) {
      for (let i = 0; i < 10; i++) {
        const beganMs = performance.now();
        await client.object(Ledger, `timed-${key}`).add(i);
        times.push(Math.round(performance.now() - beganMs));
      }
      // A busy machine can delay any command, but none that waits for the far machine is faster than its round trip.
      assert.ok(Math.min(...times.slice(-10)) < 80, `${times.slice(-10)} ms`);
    }
    times.sort((a, b) => a - b);
    t.diagnostic(`commands: median ${times[100]} ms, 90th percentile ${times[180]} ms`);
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
      await callers.awaitProgress(`without site ${site}`);
      tell(`all keys served, ${callers.failures.length} calls failed`);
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
    assert.deepEqual(callers.failures.map(String), []);
    await callers.verify(() => world.connect());
  });
});

test("a snapshot of 100 MB on a link of 20 Mbit/s changes no leader and fails no call", DISTANCE_TEST, (t) =>
  withMachines(t, { ...OPTIONS, zones: ["a", "b", "c", "d"] }, async (world) => {
    useCubic(world);
    await world.setLinks(() => ({ roundTripMs: 60 }));
    // The copy goes to the machine that has come last, and has the fewest replicas. Any other move would make the machines
    // uneven, and the masters would then move replicas and leaders on purpose.
    await world.found(8);
    const target = world.machine(3);
    target.serve();
    await settle(world, RUN);
    const places = await placesOf(world);
    // The heartbeats of another shard must travel on the line of the snapshot.
    const sharesLine = (ends: readonly number[]): boolean =>
      places.some(({ leader = -1, voters }) => ends.includes(leader) && ends.every((at) => voters.includes(at)));
    const { shardId } =
      places.find(({ leader = -1, voters }) => !voters.includes(target.at) && sharesLine([leader, target.at])) ??
      assert.fail(JSON.stringify(places));
    await fillArchive(world, shardId, 100);
    const { move } = await prepareCopy(world, shardId);
    await world.setLinks(() => ({ roundTripMs: 60, megabits: 20 }));
    const callers = await startCallers(t, world);
    const [before, received, beganMs] = [await termsOf(world), target.receivedBytes, performance.now()];
    await move();
    t.diagnostic(`${target.receivedBytes - received} bytes in ${Math.round(performance.now() - beganMs)} ms`);
    assert.ok(target.receivedBytes - received > 100e6);
    assert.deepEqual(await termsOf(world), before);
    assert.deepEqual(callers.failures.map(String), []);
    await callers.verify(() => world.connect());
  }),
);

test("a repair of 16 shards of 10 MB on links of 100 Mbit/s changes no leader and fails no call", DISTANCE_TEST, (t) =>
  withMachines(t, { ...OPTIONS, zones: ["a", "b", "c", "d"] }, async (world) => {
    useCubic(world);
    await world.setLinks(() => ({ roundTripMs: 2 }));
    await world.found(16);
    await untilAll(world, "the shards are healthy", () => true);
    // Balancing would change leaders on purpose.
    await world.admin.changeKeyspace("main", { place: ["balance=off"], ...LONG_TIMEOUT });
    for (const { shardId } of await placesOf(world)) await fillArchive(world, shardId, 10);
    await world.c.lose();
    const callers = await startCallers(t, world);
    await until("the loss is known", async () => {
      await pause(500);
      const states = (await world.admin.hosts(LONG_TIMEOUT)).map(({ state }) => state);
      assert.deepEqual(states.sort(), ["down", "up", "up"]);
      return true;
    });
    await world.setLinks(() => ({ roundTripMs: 2, megabits: 100 }));
    const [target, before, beganMs] = [world.machine(3), await termsOf(world), performance.now()];
    target.serve();
    await untilAll(world, "the replicas are repaired", ({ voters }) => voters.sort().join() === "0,1,3");
    t.diagnostic(`${target.receivedBytes} bytes in ${Math.round(performance.now() - beganMs)} ms`);
    // No transfer was repeated.
    assert.ok(target.receivedBytes > 160e6 && target.receivedBytes < 230e6);
    assert.deepEqual(await termsOf(world), before);
    assert.deepEqual(callers.failures.map(String), []);
    await callers.verify(() => world.connect());
  }),
);

/** HTTP/2 reads a socket of its own whatever the program does. This one is read only until `freeze`. */
function freezable(socket: Duplex) {
  const duplex = new Duplex({ read() {}, write: (chunk, _, done) => void socket.write(chunk, () => done()) });
  socket.on("data", (chunk) => duplex.push(chunk));
  return { duplex, freeze: () => void socket.pause() };
}

test("a thousand clients that stop reading an export cost their host bounded memory", DISTANCE_TEST, (t) =>
  withMachines(t, { ...OPTIONS, zones: ["a", "b", "c"] }, async (world) => {
    await world.found(1);
    const { shardId, leader: at = 0 } = (await placesOf(world))[0] ?? assert.fail();
    const archive = await fillArchive(world, shardId, 10);
    const leader = world.machine(at);
    const peakOf = (pid: number) => Number(/VmHWM:\s+(\d+)/.exec(readFileSync(`/proc/${pid}/status`, "utf8"))?.[1]);
    const peakMiB = () => Math.round(leader.children().reduce((sum, pid) => sum + peakOf(pid), 0) / 1_024);
    const before = peakMiB();
    const rows = { type: "archive", key: archive, collection: "rows", after: undefined };
    const { type, name, args } = encodeShardOperationCall(shardId, "rows", rows);
    const calls = Array.from({ length: 32 }, (_, i) => ({ id: i + 1, objectCall: { shardId, type, name, args } }));
    const message = CALLS_STREAM_METHOD.requestSerialize({ calls });
    const head = Buffer.alloc(5);
    head.writeUInt32BE(message.length, 1);
    const [ca, cert, key] = Object.values(world.tls ?? {}).map((file) => readFileSync(file));
    const secureContext = createSecureContext({ ca, cert, key });
    for (let count = 1; count <= 1_000; count++) {
      // Each asks for a whole window of pages. Every other one grants the 8 MiB of a real client, and then leaves its
      // socket unread like a frozen process. The others stop at a small window.
      const isFrozen = count % 2 === 1;
      const socket = connectTls({ host: leader.address, port: 7501, secureContext, ALPNProtocols: ["h2"] });
      const { duplex, freeze } = freezable(socket.on("error", () => {}));
      const settings = isFrozen ? { initialWindowSize: LIMITS.flowWindowBytes } : {};
      const session = connect(`http://${leader.address}:7501`, { createConnection: () => duplex, settings });
      session.on("error", () => {});
      if (isFrozen) session.setLocalWindowSize(LIMITS.flowWindowBytes);
      t.after(() => socket.destroy());
      const stream = session.request({
        ":method": "POST",
        ":path": CALLS_STREAM_METHOD.path,
        "content-type": "application/grpc",
      });
      stream.on("error", () => {}).write(Buffer.concat([head, message]));
      await once(stream, "response");
      if (isFrozen) freeze();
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
    await world.setLinks((...ends) => ({ roundTripMs: ends.includes(world.c) ? 120 : 2 }));
    await world.found();
    const note = /network +.* 12\d ms.* set rttMs to 150 .*/;
    t.diagnostic(
      await until(
        "status has the note",
        async () => note.exec(await pause(3_000).then(() => world.a.succeeds("status")))?.[0],
      ),
    );
  }),
);
