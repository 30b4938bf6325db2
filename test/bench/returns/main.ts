/** `npm run bench -- returns`: what a server receives when it comes back, and what callers notice meanwhile. */
import assert from "node:assert/strict";
import { tmpdir } from "node:os";
import { setTimeout as sleep } from "node:timers/promises";
import { command, positive, read } from "../../command.js";
import { aligned, shown } from "../accounts/report.js";
import { checkBuild, commit, homeOf, ROOT } from "../programs.js";
import { machine } from "../report.js";
import { TEXT_LENGTH, VALUE_BYTES } from "../steady/large-stores.js";
import { FixedLoad } from "../steady/load.js";
import { inPlace } from "../steady/run.js";
import { type Place, until } from "../steady/subject.js";
import { Values } from "../steady/values.js";
import { STORES, type Store, startDrumline } from "./drumline.js";
import { startJetStream } from "./jetstream.js";
import type { Server, Subject } from "./subject.js";

const PEER = "jetstream";
const WRITE_PERCENT = 50;
/** The load runs this long before the first row, and after each return. */
const SETTLE_MS = 15_000;

interface Flags {
  readonly against: readonly string[];
  readonly stores: readonly Store[];
  readonly rows: readonly string[];
  readonly megabytes: number;
  readonly rate: number;
  readonly repeat: number;
  readonly dir: string;
}

function mistake({ against, stores, rows }: Flags): string | undefined {
  if (stores.some((store) => !STORES.includes(store))) return `--stores takes some of ${STORES.join(", ")}`;
  if (rows.some((row) => !/^(\d+|rolling)$/.test(row))) return "--rows takes numbers of seconds, and rolling";
  return against.flatMap((build) => (build === PEER ? [] : (checkBuild(build) ?? [])))[0];
}

const list = (text: string): string[] => text.split(",");
const flags = read<Flags>(
  command("bench -- returns", "What one of three servers receives when it comes back, and what callers notice")
    .option("--against <systems...>", `${PEER}, a built checkout, or the commit of the previous release, 0868bf46a`, [])
    .option("--stores <names>", `some of ${STORES}`, list, [...STORES])
    .option("--rows <rows>", "seconds for which a killed server is away, or rolling", list, ["10", "60", "rolling"])
    .option("--megabytes <n>", "data on each server", positive, 800)
    .option("--rate <n>", "calls per second", positive, 400)
    .option("--repeat <n>", "how often each row is measured, with the servers in turn", positive, 1)
    .option("--dir <dir>", "disk to measure: data directories are made below it", tmpdir()),
  mistake,
);

/** Returns the figures of each row. Rejects if a write was lost. */
async function measure(name: string, { store, servers }: Subject, count: number): Promise<string[][]> {
  let writtenBytes = 0;
  const raise = async (number: number, times: number): Promise<void> => {
    await store.raise(number, times);
    writtenBytes += TEXT_LENGTH;
  };
  const values = new Values({ ...store, raise }, count);
  await values.create();
  const load = new FixedLoad(flags.rate, () => values.call(WRITE_PERCENT));
  const lines: string[][] = [];
  const measureRow = async (row: string, returning: readonly Server[]): Promise<void> => {
    let [missedBytes, receivedBytes, tookMs] = [0, 0, 0];
    const periods = [];
    await load.take();
    for (const server of returning) {
      const before = writtenBytes;
      await server.stop(row === "rolling" ? "SIGTERM" : "SIGKILL");
      if (row !== "rolling") {
        await sleep(1_000 * Number(row));
        // The failover benchmark measures the pause at a kill.
        periods.push(load.take().then(({ failed }) => ({ failed, slowestMs: 0 })));
      }
      const startMs = performance.now();
      await server.start();
      await until(() => server.hasCaughtUp());
      tookMs += performance.now() - startMs;
      missedBytes += writtenBytes - before;
      receivedBytes += await server.receivedBytes();
    }
    await sleep(SETTLE_MS);
    const ended = await Promise.all([...periods, load.take()]);
    const figures = [missedBytes / 1e6, receivedBytes / 1e6, tookMs / 1_000, ended.at(-1)?.slowestMs ?? 0];
    lines.push([name, row, ...figures.map(shown), `${ended.reduce((sum, { failed }) => sum + failed, 0)}`]);
    process.stderr.write(`bench: ${lines.at(-1)?.join(" ")} ${[...values.errors].join(" ")}\n`);
    values.errors.clear();
  };
  try {
    await sleep(SETTLE_MS);
    let kills = 0;
    for (const row of flags.rows.flatMap((one) => Array<string>(flags.repeat).fill(one)))
      await measureRow(row, row === "rolling" ? servers : [servers[kills++ % servers.length] ?? assert.fail()]);
  } finally {
    await load.stop();
  }
  await values.checkAll();
  return lines;
}

const systems = new Map<string, (place: Place) => Promise<Subject>>();
for (const store of flags.stores) {
  for (const build of [ROOT, ...flags.against.filter((one) => one !== PEER)]) {
    const home = await homeOf(build);
    systems.set(build === ROOT ? store : `${store} of ${build}`, (place) => startDrumline(home, store, place));
  }
}
if (flags.against.includes(PEER)) systems.set(PEER, startJetStream);

console.log(`commit ${commit()}, ${flags.megabytes} MB, ${flags.rate} calls per second, ${JSON.stringify(machine())}`);
const lines = [["system", "row", "missed, MB", "received, MB", "caught up, s", "longest call, ms", "failed"]];
const objects = Math.ceil((flags.megabytes * 1e6) / VALUE_BYTES);
for (const [name, start] of systems)
  lines.push(
    ...(await inPlace({ under: flags.dir, objects }, async (place) => measure(name, await start(place), objects))),
  );
console.log(aligned(lines));
