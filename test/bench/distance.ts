/**
 * `npm run bench -- distance`: four machines of `serve` and this client, first without a delay and then all the same
 * round trip apart. Prints the time of calls, and the rate of bulk data beside plain TCP.
 */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import { join } from "node:path";
import { promisify } from "node:util";
import type { ObjectClient, ObjectRecord } from "../../nodehost/objects.js";
import { command, positive, read } from "../command.js";
import { DISTANCE_TEST, LONG_TIMEOUT, prepareCopy } from "../faults/processes/distance.js";
import { Archive, Ledger, Note } from "../kit/bulk-app.js";
import { DRUMLINE, ROOT } from "../kit/end-to-end.js";
import { Machines } from "../kit/machines.js";
import { tempDir } from "../kit/temp.js";

const { roundTrip, megabytes, shards } = read<{ roundTrip: number; megabytes: number; shards: number }>(
  command("bench -- distance", "Calls and bulk data between machines that are far apart; needs root")
    .option("--round-trip <ms>", "between any two machines", positive, 60)
    .option("--megabytes <n>", "of rows in one collection, and again of objects; each has 1 kB", positive, 12)
    .option("--shards <n>", "of the keyspace", positive, 12),
);
assert.equal(DISTANCE_TEST.skip, false);

type Work = () => Promise<unknown>;
type Figures = Record<string, number>;

const node = (...args: string[]) => promisify(execFile)(process.execPath, args, { cwd: ROOT });
const textOf = (chars: number): string => randomBytes((chars * 3) / 4).toString("base64");
const medianOf = (numbers: number[]): number => numbers.sort((a, b) => a - b)[numbers.length >> 1] ?? 0;
const rateOf = async (work: Work, size = megabytes): Promise<number> => (1_000 * size) / (await timeOf(work));

async function timeOf(work: Work): Promise<number> {
  const beganMs = performance.now();
  await work();
  return performance.now() - beganMs;
}

async function medianTime(work: Work, shouldRepeat = (runs: number) => runs < 9): Promise<number> {
  const times: number[] = [];
  while (shouldRepeat(times.length)) times.push(await timeOf(work));
  return medianOf(times);
}

async function drain(items: AsyncIterable<unknown>, count = Number.POSITIVE_INFINITY): Promise<void> {
  let seen = 0;
  for await (const _ of items) if (++seen === count) return;
}

async function firstAnswers(world: Machines): Promise<Figures> {
  const hosts = [world.a, world.b, world.c].map(({ address }) => `${address}:7501`);
  const program = `import { connect } from "drumline/objects";
    for (let i = 0; i < 2; i++) {
      const beganMs = performance.now(), client = await connect("${hosts}");
      await client.object("ledger", "first").add(i);
      console.log(String(performance.now() - beganMs));
      client.close();
    }`;
  const [cold = 0, loaded = 0] = (await node("--input-type=module", "-e", program)).stdout.split("\n").map(Number);
  return { "`connect` and the first command, in a new process": cold, "the same with the code loaded": loaded };
}

async function calls(client: ObjectClient): Promise<Figures> {
  // With the key of the archive, the calls share the stream of its export.
  const small = client.object(Ledger, "large");
  const note = client.object(Note, "note");
  const watch = client.object(Ledger, "told").watch("all")[Symbol.asyncIterator]();
  await watch.next();
  const figures = {
    command: await medianTime(() => small.add(1)),
    query: await medianTime(() => small.all()),
    "32 commands of one object": await medianTime(() => Promise.all(Array.from({ length: 32 }, () => small.add(1)))),
    "a command, its message, and a watch on that": await medianTime(() =>
      Promise.all([note.tell("told", 1), watch.next()]),
    ),
    "command of 900 kB": await medianTime(() => note.write(textOf(900_000))),
    "query of 900 kB": await medianTime(() => note.read()),
  };
  await Promise.all([watch.return?.(), note.write("")]);
  let isExporting = true;
  const exported = drain(client.export("archive")).finally(() => {
    isExporting = false;
  });
  const [beside] = await Promise.all([
    medianTime(
      () => small.add(1),
      () => isExporting,
    ),
    exported,
  ]);
  return { ...figures, "command beside an export": beside };
}

/** From the first byte on a new connection until the receiver has closed it. */
async function plainTcp(world: Machines): Promise<number> {
  const server = createServer().listen(0, world.clientAddress);
  await once(server, "listening");
  const program = `net.connect(${(server.address() as AddressInfo).port}, "${world.clientAddress}").resume()`;
  const received = promisify(execFile)("nsenter", [
    "-n",
    "-t",
    `${world.a.children()[0]}`,
    process.execPath,
    "-e",
    program,
  ]);
  const [socket] = await once(server, "connection");
  const rate = await rateOf(() => once(socket.resume().end(Buffer.alloc(megabytes * 1e6)), "close"));
  server.close();
  await received;
  return rate;
}

/** Watches the bytes that the target receives, which leaves out the masters' steps before and after the copy. */
async function snapshotCopy(world: Machines, client: ObjectClient): Promise<number> {
  const { target, move } = await prepareCopy(world, (await client.inspect("archive", "large")).shardId);
  let before = Number.POSITIVE_INFINITY;
  const times: number[] = [];
  const timer = setInterval(() => {
    const received = (target.receivedBytes - before) / 1e6;
    if (received > 0.5 && received < megabytes) times.push(performance.now());
  }, 5);
  await move(() => {
    before = target.receivedBytes;
  }).finally(() => clearInterval(timer));
  return (1_000 * (megabytes - 0.5)) / (Math.max(...times) - Math.min(...times));
}

function* notes(): Generator<ObjectRecord> {
  for (let i = 0; i < 1_000 * megabytes; i++) yield { type: "note", key: `${i}`, state: { text: textOf(1_000) } };
}

function* rows(): Generator<ObjectRecord> {
  const archive = { type: "archive", key: "large" };
  for (let first = 1; first < 1_000 * megabytes; first += 250) {
    const part = Array.from({ length: 250 }, (_, i) => ({ key: first + i, value: textOf(1_000) }));
    yield { ...archive, collection: "rows", rows: part };
  }
  yield { ...archive, state: {} };
}

async function transfers(world: Machines, client: ObjectClient, copy: string): Promise<Figures> {
  const backup = join(await tempDir(), "backup");
  const drumline = (...words: string[]) => node(DRUMLINE, ...words, "--master", `${world.a.address}:7401`);
  const figures = {
    "plain TCP": await plainTcp(world),
    "import of rows": await rateOf(() => client.import(rows(), { replace: true })),
    "import of objects": await rateOf(() => client.import(notes(), { replace: true })),
    "`follow`": await rateOf(() => drain(client.follow(Archive, "large", "rows"), 1_000 * megabytes)),
    "export of rows": await rateOf(() => drain(client.export("archive"))),
    "export of objects": await rateOf(() => drain(client.export("note"))),
    "`backup create --download`": await rateOf(() => drumline("backup", "create", "--download", backup), 2 * megabytes),
    "copy of a snapshot": await snapshotCopy(world, client),
    "`restore --as`": await rateOf(
      () => drumline("restore", "--from", backup, "--keyspace", "main", "--as", copy),
      2 * megabytes,
    ),
  };
  await world.admin.deleteKeyspace(copy, LONG_TIMEOUT);
  return figures;
}

function print(head: string, near: Figures, far: Figures, ratioOf: (near: number, far: number) => number): void {
  console.log(`\n${head}\n|---|---|---|---|`);
  for (const [name, figure] of Object.entries(far)) {
    const own = near[name] ?? 0;
    console.log(`| ${name} | ${own.toFixed(1)} | ${figure.toFixed(1)} | ${ratioOf(own, figure).toFixed(2)} |`);
  }
}

async function measure(world: Machines, client: ObjectClient, roundTripMs: number) {
  await world.setLinks(() => ({ roundTripMs }));
  const times = { ...(await firstAnswers(world)), ...(await calls(client)) };
  return { times, rates: await transfers(world, client, `copy-${roundTripMs}`) };
}

// The machines are removed when the process exits.
process.once("SIGINT", () => process.exit(130));
const world = new Machines({ after() {} }, await tempDir(), { count: 4, app: "bulk-app" });
await world.setLinks(() => ({ roundTripMs: 0 }));
await world.found(shards);
world.machine(3).serve();
const client = await world.connect({ keyspace: "main", ...LONG_TIMEOUT });
await client.import(rows());
await client.import(notes());
const near = await measure(world, client, 0);
const far = await measure(world, client, roundTrip);
const columns = `no delay | ${roundTrip} ms apart`;
print(`| milliseconds | ${columns} | round trips |`, near.times, far.times, (_, ms) => ms / roundTrip);
const shareOf = (own: number, rate: number): number => rate / Math.min(own, far.rates["plain TCP"] ?? 0);
print(`| MB/s | ${columns} | to the lower of plain TCP and no delay |`, near.rates, far.rates, shareOf);
process.exit(0);
