/** The recipe for Kubernetes in deploy/README.md gives a deployment that serves, and whose backups work in its pods. */
import assert from "node:assert/strict";
import { copyFileSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { skipWithoutRclone, startBucket } from "../../kit/bucket.js";
import { command } from "../../kit/cleanup.js";
import { DRUMLINE } from "../../kit/end-to-end.js";
import { missing } from "../../kit/needs.js";
import { printed } from "../../kit/recipes.js";
import { tempDir } from "../../kit/temp.js";
import { eventually, HANG_MS } from "../../kit/wait.js";
import { Pods } from "./pods.js";

const README = "deploy/README.md";
const MASTER = "drumline-master-0";
/** The time that the startup probes of the manifests allow. */
const START_MS = 120_000;
/** More rows than an export keeps in memory. */
const LARGE = { rows: 70, bytes: 1_000_000 };
const APP = `import { collection, defineObject } from "drumline/objects";
export const Album = defineObject("album", {
  initial: () => ({}),
  collections: { photos: collection() },
  commands: { put: ({ collections }, n, bytes) => void collections.photos.set(n, "x".repeat(bytes)) },
});`;

/** Waits until a master exports this line. */
async function untilMetric(pods: Pods, line: string): Promise<void> {
  const masters = [...pods.running.keys()].filter(({ name }) => name.startsWith("drumline-master-"));
  const isExported = async (): Promise<boolean> => {
    const answers = await Promise.all(masters.map(({ at }) => fetch(`http://${pods.net.address(at)}:7402/metrics`)));
    return (await Promise.all(answers.map((answer) => answer.text()))).some((text) => text.includes(`\n${line}\n`));
  };
  await eventually(line, isExported, START_MS);
}

async function deploy(pods: Pods): Promise<void> {
  await pods.follow(printed(README, "kubectl apply -f deploy/kubernetes/"));
  for (const pod of pods.running.keys()) await eventually(`${pod.name} is ready`, () => pods.isReady(pod), START_MS);
  await untilMetric(pods, "drumline_master_hosts_up 4");
  await pods.follow(printed(README, "kubectl exec drumline-master-0 -- drumline keyspace create"));
  await untilMetric(pods, "drumline_master_shards_healthy 4");
}

async function copyToBucket(t: TestContext, pods: Pods): Promise<void> {
  const bucket = await startBucket(t, pods.net.prefix(pods.jobAt));
  // The image of rclone has awk. On Debian, /usr/bin/awk is only a link into /etc, which the pods do not get.
  for (const program of ["rclone", "awk"]) pods.install(program);
  copyFileSync(bucket.config, join(pods.dir, "rclone.conf"));
  await pods.follow(printed(README, "cronjob.yaml"));
  await pods.runJob("drumline-offsite");
  const [owner, copy = ""] = readdirSync(bucket.directory).sort();
  assert.equal(owner, `0-owner-${/_(\d+)\.tgz$/.exec(copy)?.[1]}`);
  command("tar", "xzf", join(bucket.directory, copy), "-C", pods.dir);
  assert.match(command(process.execPath, DRUMLINE, "backup", "verify", join(pods.dir, "backup")), /^keyspace main: /m);
}

test("pods with a read-only root serve objects, make a backup and export it", {
  skip: missing("ip", "nats-server", "unshare", "chroot"),
  timeout: 2 * HANG_MS,
}, async (t) => {
  const pods = new Pods(t, await tempDir(), APP);
  const drumline = (words: string) => pods.exec(MASTER, ["drumline", ...words.split(" ")]);
  try {
    await deploy(pods);
    await assert.rejects(pods.exec(MASTER, ["touch", "/tmp/file"]), /Read-only file system/);
    await t.test("the CronJob copies a backup to a bucket", { skip: skipWithoutRclone() }, (job) =>
      copyToBucket(job, pods),
    );
    const fill = `import { connect } from "/app/node_modules/drumline/dist/nodehost/objects.js";
      const { DRUMLINE_TLS_CA: caFile, DRUMLINE_TLS_CERT: certFile, DRUMLINE_TLS_KEY: keyFile } = process.env;
      const client = await connect("drumline-nodehost-0.drumline-nodehost:7501", { tls: { caFile, certFile, keyFile }, timeoutMs: ${HANG_MS} });
      for (let n = 0; n < ${LARGE.rows}; n++) await client.object("album", "a").put(n, ${LARGE.bytes});
      await client.close();`;
    await pods.exec(MASTER, ["node", "--input-type=module", "--eval", fill]);

    const made = await drumline("backup create --to /data/backups --master localhost:7401");
    const directory = /\/data\/backups\/\d+\/[\w-]+/.exec(made)?.[0] ?? assert.fail(made);
    await drumline(`object export main /data/main.jsonl --from ${directory} --master localhost:7401`);
    const size = Number(await pods.exec(MASTER, ["stat", "--format=%s", "/data/main.jsonl"]));
    assert.equal(Math.floor(size / LARGE.bytes), LARGE.rows);

    for (const [{ name }, { running, output }] of pods.running) {
      assert.ok(running, name);
      assert.doesNotMatch(output, /only one address/, name);
    }
  } catch (error) {
    for (const [{ name }, { output }] of pods.running) t.diagnostic(`${name}:\n${output.slice(-3_000)}`);
    throw error;
  }
});
