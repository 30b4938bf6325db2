/**
 * The change feed on real processes, under writes. A mirror is compared with the export after a killed reader, a killed
 * leader with the repair of its replicas, and splits.
 */
import assert from "node:assert/strict";
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { type TestContext, test } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { LocalCluster } from "../../deploy/cli/local/local-cluster.js";
import { type ChangeBatch, connect, type ObjectClient } from "../../nodehost/objects.js";
import { seededRandom } from "../../nodehost/testkit/seeded-random.js";
import { pollUntil } from "../faults/processes/objects/deployment.js";
import { Mirror } from "../kit/mirror.js";
import { Shelf, shelfRecord } from "../kit/shelves.js";
import { tempDir } from "../kit/temp.js";
import { HANG_MS } from "../kit/wait.js";

const beside = (file: string): string => fileURLToPath(new URL(file, import.meta.url));
const SHELVES = Array.from({ length: 3_000 }, (_, at) => shelfRecord(`${at}`, at === 2_999 ? 9_000 : 2));
const WRITERS = { count: 4, shelves: 200, pauseMs: 20 };

/** A process that reads the feed. Its mirror and its cursors are kept here, as if in a database. */
class Reader {
  readonly mirror = new Mirror();
  readonly cursors: string[] = [];
  readonly #hosts: string;
  #child: ChildProcess | undefined;

  constructor(t: TestContext, hosts: readonly string[]) {
    this.#hosts = hosts.join(",");
    t.after(() => this.#child?.kill("SIGKILL"));
  }

  /** Kills the process, which has then applied a batch without saving its cursor, and starts another one. */
  async restart(): Promise<void> {
    if (this.#child?.kill("SIGKILL") === true) await once(this.#child, "close");
    if (this.cursors.length > 1) this.cursors.pop();
    this.mirror.revisions.clear();
    const args = [beside("kit-feed-reader.js"), this.#hosts, ...this.cursors.slice(-1)];
    const child = spawn(process.execPath, args, { stdio: ["ignore", "pipe", "inherit"] });
    this.#child = child;
    child.on("exit", (code) => assert.ok(child.killed, `the reader has ended by itself with code ${code}`));
    const lines = createInterface(child.stdout).on("line", (line) => {
      if (child.killed) return;
      const { changes, cursor, caughtUp }: ChangeBatch = JSON.parse(line);
      this.mirror.apply(changes);
      this.cursors.push(cursor);
      if (caughtUp) this.mirror.checkShelves();
    });
    for (const wanted = this.cursors.length + 3; this.cursors.length < wanted;) await once(lines, "line");
  }
}

/** Resolves to the number of writes. */
async function underWrites(drumline: ObjectClient, seed: number, trouble: () => Promise<unknown>): Promise<number> {
  const random = seededRandom(seed);
  let [isOver, writes] = [false, 0];
  const write = async (): Promise<void> => {
    for (; !isOver; writes++) {
      await drumline.object(Shelf, `${random.int(WRITERS.shelves)}`).step(random.int(1e6));
      await pause(WRITERS.pauseMs);
    }
  };
  const troubled = trouble().finally(() => {
    isOver = true;
  });
  await Promise.all([troubled, ...Array.from({ length: WRITERS.count }, write)]);
  return writes;
}

for (const storage of ["memory", "disk"]) {
  test(`a mirror stays correct through kills, a repair and splits, with the storage ${storage}`, async (t) => {
    const hostFlags = (): string[] => ["--app-module", beside("../kit/shelves.js")];
    const cluster = new LocalCluster({ directory: await tempDir(), downAfterMs: 5_000, hostFlags });
    t.after(() => cluster.kill());
    await cluster.startBroker();
    await cluster.startMasters(1);
    await cluster.startHosts(4);
    const run = (words: string) => cluster.run(words.split(" "));
    await pollUntil("a keyspace", () =>
      run(`keyspace create main --app shelves --shards 2 --storage ${storage} --change-log`),
    );
    const addresses = cluster.hosts.map(({ apiAddress }) => apiAddress);
    const drumline = await connect(addresses, { timeoutMs: HANG_MS });
    t.after(() => drumline.close());
    await drumline.import(SHELVES);
    const reader = new Reader(t, addresses);
    const check = async (what: string, trouble: () => Promise<unknown>): Promise<void> => {
      const writes = await underWrites(drumline, what.length, trouble);
      await pollUntil(`the mirror after ${what}`, () =>
        reader.mirror.checkEquals(drumline.export(undefined, { force: true })).then(() => true),
      );
      t.diagnostic(`${what}: ${writes} writes, ${reader.cursors.length} batches so far`);
    };

    await check("killed readers", async () => {
      for (let kills = 0; kills < 6; kills++) await reader.restart();
    });
    await check("a killed leader and its repair", async () => {
      const [shard] = await cluster.control.shards();
      const lost = shard?.replicas.find(({ replicaId }) => replicaId === shard.leaderReplicaId)?.hostId ?? "";
      await (cluster.host(lost) ?? assert.fail("the shard has no leader")).process.kill();
      await pollUntil("the repair", async () => {
        const shards = await cluster.control.shards();
        return shards.every(
          ({ state, replicas }) => state === "healthy" && replicas.every(({ hostId }) => hostId !== lost),
        );
      });
    });
    const beforeSplits = reader.cursors.length;
    await check("splits", () => run("keyspace change main --shards 5 --wait"));
    await check("a cursor from before the splits", () => {
      reader.cursors.length = beforeSplits;
      return reader.restart();
    });

    await run("keyspace change main --change-log 1KiB");
    const late = drumline.changes({ after: reader.cursors[0] }).next();
    await assert.rejects(late, { code: "DL_ERR_CURSOR_EXPIRED", message: /older than the change log/ });
  });
}
