/** The recipe for Kubernetes in deploy/README.md gives a deployment that serves, and whose backups work in its pods. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { printed } from "../kit/recipes.js";
import { tempDir } from "../kit/temp.js";
import { eventually, HANG_MS } from "../kit/wait.js";
import { missing } from "./needs.js";
import { Pods } from "./pods.js";

const README = "deploy/README.md";
const MASTER = "drumline-master-0";
/** More rows than an export keeps in memory. */
const LARGE = { rows: 70, bytes: 1_000_000 };
const APP = `import { collection, defineObject } from "drumline/objects";
export const Album = defineObject("album", {
  initial: () => ({}),
  collections: { photos: collection() },
  commands: { put: ({ collections }, n, bytes) => void collections.photos.set(n, "x".repeat(bytes)) },
});`;

async function deploy(pods: Pods): Promise<void> {
  await pods.follow(printed(README, "kubectl apply -f deploy/kubernetes/"));
  for (const pod of pods.running.keys()) await eventually(`${pod.name} is ready`, () => pods.isReady(pod));
  await eventually("the masters hear all hosts", async () => {
    const metrics = await Promise.all([0, 1, 2].map((at) => fetch(`http://${pods.net.address(at)}:7402/metrics`)));
    const texts = await Promise.all(metrics.map((answer) => answer.text()));
    return texts.some((text) => /^drumline_master_hosts_up 4$/m.test(text));
  });
  await pods.follow(printed(README, "kubectl exec drumline-master-0 -- drumline keyspace create"));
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
    const fill = `import { connect } from "/app/node_modules/drumline/dist/nodehost/objects.js";
      const { DRUMLINE_TLS_CA: caFile, DRUMLINE_TLS_CERT: certFile, DRUMLINE_TLS_KEY: keyFile } = process.env;
      const client = await connect("drumline-nodehost-0.drumline-nodehost:7501", { tls: { caFile, certFile, keyFile }, timeoutMs: ${HANG_MS} });
      for (let n = 0; n < ${LARGE.rows}; n++) await client.object("album", "a").put(n, ${LARGE.bytes});
      await client.close();`;
    await pods.exec(MASTER, ["node", "--input-type=module", "--eval", fill]);

    const { directory } = JSON.parse(await drumline("backup create --to /data/backups --json --master localhost:7401"));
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
