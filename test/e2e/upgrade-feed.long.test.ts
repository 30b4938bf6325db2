/** A deployment of 0.6 is upgraded one process at a time under calls, and can turn its change log on only then. */
import assert from "node:assert/strict";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { LocalCluster } from "../../deploy/cli/local/local-cluster.js";
import { connect } from "../../nodehost/objects.js";
import { exportUrl } from "../compat/build.js";
import { oldBuild } from "../compat/old-build.js";
import { pollUntil } from "../faults/processes/objects/deployment.js";
import { runCaptured } from "../kit/backups.js";
import { MAIN } from "../kit/end-to-end.js";
import { Mirror } from "../kit/mirror.js";
import { Shelf } from "../kit/shelves.js";
import { tempDir } from "../kit/temp.js";
import { HANG_MS } from "../kit/wait.js";

const SHELVES = fileURLToPath(new URL("../kit/shelves.js", import.meta.url));
const REASON = /the change log needs feature level 7: install version 0\.7/;

/** Starts the deployment with 0.6. Processes that start later run the present build. */
async function clusterOf06(directory: string, onCreated: (cluster: LocalCluster) => void): Promise<LocalCluster> {
  const { home, main } = await oldBuild("75b19900");
  const module = join(directory, "old", "shelves.mjs");
  const text = readFileSync(SHELVES, "utf8");
  mkdirSync(join(directory, "old"));
  writeFileSync(module, text.replace("../../nodehost/objects.js", exportUrl(home, "drumline/objects")));
  const old = { program: main, hostFlags: () => ["--app-module", module] };
  const options = { directory, downAfterMs: 60_000, fixedHostPorts: true, ...old };
  const cluster = new LocalCluster(options);
  onCreated(cluster);
  await cluster.startBroker();
  await cluster.startMasters(1);
  await cluster.startHosts(3);
  await pollUntil("level 5", async () => (await cluster.control.status()).featureLevel === 5);
  await pollUntil("a keyspace", () => cluster.control.createKeyspace("main", { app: "shelves", shards: 2 }));
  await cluster.control.waitForKeyspace("main", { timeoutMs: HANG_MS });
  // The cluster reads its options at each start of a process.
  Object.assign(options, { program: MAIN, hostFlags: () => ["--app-module", SHELVES] });
  return cluster;
}

test("the change log is refused until the last process of 0.6 is upgraded, and then feeds a mirror", async (t) => {
  const cluster = await clusterOf06(await tempDir(), (created) => t.after(() => created.kill()));
  const master = cluster.masters[0] ?? assert.fail();
  const addresses = cluster.hosts.map(({ apiAddress }) => apiAddress);
  const drumline = await connect(addresses, { timeoutMs: HANG_MS });
  t.after(() => drumline.close());
  let [calls, lastCall] = [0, Number.POSITIVE_INFINITY];
  const call = async (): Promise<void> => {
    for (; calls < lastCall; await pause(100)) await drumline.object(Shelf, `${calls % 20}`).step(7_919 * ++calls);
  };
  const calling = call();
  calling.catch(() => {}); // It is awaited in the end.
  const turnOn = () => runCaptured("keyspace", "change", "main", "--change-log", "--master", master.apiAddress);

  await assert.rejects(drumline.changes().next(), { code: "DL_ERR_VERSION", message: REASON });
  for (const member of [master, ...cluster.hosts]) {
    const refused = await turnOn();
    assert.notEqual(refused.code, 0);
    assert.match(refused.err, REASON);
    await member.process.stop();
    await (member === master ? cluster.restartMaster(member) : cluster.restartHost(member));
    await pollUntil("health", async () => (await cluster.control.shards()).every(({ state }) => state === "healthy"));
  }
  await pollUntil("the log is on", async () => (await turnOn()).code === 0);

  const mirror = new Mirror();
  const cursors = await mirror.catchUp(drumline.changes());
  lastCall = calls + 30;
  await calling;
  // A shelf may still expire.
  await pollUntil("the mirror equals the export", async () => {
    cursors.push(...(await mirror.catchUp(drumline.changes({ after: cursors.at(-1) }))));
    return await mirror.checkEquals(drumline.export()).then(() => true);
  });
  t.diagnostic(`${calls} calls, ${mirror.objects.size} objects`);
});
