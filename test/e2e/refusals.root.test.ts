/** For each cause of a refusal, `status`, the metrics and the alert agree with what a client gets. Needs root. */
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { fileURLToPath } from "node:url";
import { LocalCluster, type LocalClusterNode } from "../../deploy/cli/local/local-cluster.js";
import { KvClient } from "../../nodehost/kv.js";
import { connect } from "../../nodehost/objects.js";
import { ShardClient, ShardRegistry } from "../../shared/client/index.js";
import { isOpError } from "../../shared/errors.js";
import { limitOf, MAIN, tempDir } from "../kit/end-to-end.js";
import { checkAlerts, skipWithoutPromtool } from "../kit/promtool.js";
import { noSmallDisk, SmallDisk } from "../kit/small-disk.js";
import { Box } from "./large-writes-app.js";

const MODULE = fileURLToPath(new URL("./large-writes-app.js", import.meta.url));
const MIB = 1024 * 1024;
const OPTIONS = { skip: noSmallDisk || skipWithoutPromtool() };
/** A client repeats some refusals until its time is up. */
const HASTY = { timeoutMs: 2_000 };
const METRIC = "drumline_master_shards_refusing_writes";

/** Its snapshots fail until the file `mended` exists. */
const sinkIn = (directory: string) => `import { existsSync } from "node:fs";
export const app = { name: "sink", kind: "memory", create: () => ({
  update: () => ({ value: 0 }), lookup() {}, async recoverFromSnapshot() {}, close() {},
  async saveSnapshot() { if (!existsSync(${JSON.stringify(join(directory, "mended"))})) throw new Error("no snapshot"); },
}) };`;

/** One host with shard 1 of objects, shard 2 of `kv`, and shard 3 whose snapshots fail. */
async function deploy(t: TestContext, { diskMib = 0, nodeOptions = "" }) {
  const [limit, directory] = [limitOf(t), await tempDir()];
  writeFileSync(join(directory, "sink.mjs"), sinkIn(directory));
  const cluster = new LocalCluster({
    directory,
    downAfterMs: 20_000,
    program: MAIN,
    hostFlags: () => ["--app-module", MODULE, "--app-module", join(directory, "sink.mjs")],
    hostProcess: { env: { NODE_OPTIONS: nodeOptions } },
  });
  t.after(() => cluster.stop());
  const disk = diskMib === 0 ? undefined : await SmallDisk.mount(t, "tmpfs", diskMib);
  await cluster.startBroker();
  await cluster.startMasters(1);
  const host = await cluster.startHostOn(join(disk?.path ?? directory, "host"));
  const master = cluster.masters[0] ?? assert.fail();
  const drumline = (line: string) => cluster.run([...line.split(" "), "--master", master.apiAddress]);
  await limit.until("the host is up", async () => (await cluster.control.hosts())[0]?.state === "up");
  for (const create of [
    "keyspace create main --app large-writes-app --shards 1",
    "shard create --app kv",
    "shard create --app sink",
  ])
    await limit.until(create, () => drumline(`${create} --voters 1 --wait`));
  const objects = await connect(host.apiAddress, HASTY);
  const registry = await ShardRegistry.open([host.apiAddress]);
  const shards = new ShardClient(registry);
  t.after(() => [objects, shards, registry].map((one) => one.close()));

  const metric = async ({ httpAddress }: LocalClusterNode, name: string): Promise<number> => {
    const lines = (await (await fetch(`http://${httpAddress}/metrics`)).text()).split("\n");
    return Number(lines.find((line) => line.startsWith(`${name} `))?.slice(name.length));
  };
  let count = 0;
  const probes = [
    () => objects.object(Box, `small-${count++}`).put("x"),
    () => new KvClient(shards, 2).put(`small-${count++}`, "x", HASTY),
    () => shards.propose(3, "x", HASTY),
  ];
  return {
    disk,
    directory,
    shards,
    box: (n: number) => objects.object(Box, `box-${n}`),
    /** Writes until one write is refused. Resolves to the number of those before it. */
    async fill(write: (n: number) => Promise<unknown>, code: string): Promise<number> {
      for (let n = 0; ; n++) if ((await codeOf(write(n))) === code) return n;
    },
    /** `codes` are what a client gets from the three shards. `topUp` keeps up a cause that may end by itself. */
    async agree(codes: readonly string[], cause: string, topUp?: () => Promise<void>): Promise<void> {
      const refusing = codes.flatMap((code, i) => (code === "ok" ? [] : [i + 1]));
      const series = await limit.until(`clients get ${codes}, and status and metrics say so`, async () => {
        await topUp?.();
        assert.deepEqual(await Promise.all(probes.map((probe) => codeOf(probe()))), codes);
        assert.equal(await metric(host, `drumline_replicas_refusing_writes{cause="${cause}"}`), refusing.length);
        const counted = await metric(master, METRIC);
        assert.equal(counted, refusing.length, `the master counts ${counted} shards`);
        const named = (await drumline("status")).matchAll(/shard (\d+) refuses writes: the (\w+) of/g);
        assert.deepEqual(
          [...named].map(([, shardId, word]) => `${shardId} ${word}`),
          refusing.map((shardId) => `${shardId} ${cause}`),
        );
        return { [METRIC]: `${counted}x20` };
      });
      const firing = refusing.length === 0 ? [] : ['{alertname="DrumlineShardsRefuseWrites", severity="page"}'];
      await checkAlerts([{ series, at: "4m", firing }], "DrumlineShardsRefuseWrites");
    },
  };
}

function codeOf(call: Promise<unknown>): Promise<string> {
  return call.then(
    () => "ok",
    (error: unknown) => (isOpError(error) ? error.code : String(error)),
  );
}

const ALL_WRITE = ["ok", "ok", "ok"];

test("log: only the shard that fills it is refused", OPTIONS, async (t) => {
  const { shards, directory, fill, agree } = await deploy(t, { diskMib: 400 });
  await fill(() => shards.propose(3, new Uint8Array(2 * MIB), HASTY), "DL_ERR_SYSTEM_BUSY");
  await agree(["ok", "ok", "DL_ERR_SYSTEM_BUSY"], "log");
  writeFileSync(join(directory, "mended"), "");
  await agree(ALL_WRITE, "log");
});

test("disk: writes of objects are refused at the reserve, and other shards keep working", OPTIONS, async (t) => {
  const { disk, agree } = await deploy(t, { diskMib: 128 });
  disk?.fill(6 * MIB);
  await agree(["DL_ERR_DISK_FULL", "ok", "ok"], "disk");
  disk?.free();
  await agree(ALL_WRITE, "disk");
});

const FULL = {
  heap: { nodeOptions: "--max-old-space-size=96", value: (n: number) => Buffer.alloc(500_000, `${n}`).toString() },
  // As in a container with this limit.
  memory: {
    nodeOptions: `--import=data:text/javascript,process.constrainedMemory=()=>${400 * MIB}`,
    value: (n: number) => new Uint8Array(500_000).fill(n),
  },
};

for (const [cause, { nodeOptions, value }] of Object.entries(FULL)) {
  test(
    `${cause}: Drumline's shards in memory are refused, and a custom state machine keeps working`,
    OPTIONS,
    async (t) => {
      const { box, fill, agree } = await deploy(t, { nodeOptions });
      let count = 0;
      // The first refusal comes right at the mark, so the next collection may find the host below it again.
      await agree(["DL_ERR_HEAP_FULL", "DL_ERR_HEAP_FULL", "ok"], cause, async () => {
        const added = await fill((n) => box(count + n).put(value(count + n)), "DL_ERR_HEAP_FULL");
        if (added > 0) t.diagnostic(`${added} values were accepted before a refusal`);
        count += added;
      });
      for (let n = 0; n < count; n++) await box(n).drop();
      await agree(ALL_WRITE, cause);
    },
  );
}
