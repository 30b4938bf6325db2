/** Tests the settings `planner` and `snapshotBandwidth` with a real broker, master and hosts. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { MasterClient } from "../../../shared/client/index.js";
import { tempDir } from "../../../test/kit/temp.js";
import { eventually, HANG_MS } from "../../../test/kit/wait.js";
import { DrumlineProcess } from "../local/drumline-process.js";
import { freePortTriples } from "../local/ports.js";

const MAIN = fileURLToPath(new URL("../main.js", import.meta.url));
const TIMEOUT = { timeoutMs: HANG_MS };
const MODULE = `export function plan({ hosts, shards }) {
  const voters = hosts.filter(({ labels }) => labels.name === "b").map(({ hostId }) => hostId);
  return shards.map(({ shardId }) => ({ shardId, voters }));
}`;

test("plan reports a missing module, then an impossible placement, and a valid placement moves the shard", async (t) => {
  const folder = await tempDir();
  const start = (name: string, args: readonly string[]) => {
    const child = new DrumlineProcess({ name, args: [MAIN, "--json", ...args], logPath: join(folder, `${name}.log`) });
    t.after(() => child.stop());
    return child.ready();
  };
  const { url } = await start("broker", ["broker", "--port", "0"]);
  const member = (name: string, ...args: string[]) =>
    start(name, [...args, "--data", join(folder, name), "--deployment-id", "5", "--nats", url, "--down-after", "5s"]);
  const host = (name: string) =>
    member(name, "nodehost", "--ports", "0", "--label", `name=${name}`, "--snapshot-bandwidth", "5MB");
  const module = join(folder, "planner.mjs");
  const port = String((await freePortTriples(1))[0]);
  const { apiAddress } = await member("master", "master", "--masters", port, "--ports", port, "--planner", module);
  const masters = new MasterClient(apiAddress);
  t.after(() => masters.close());
  await host("a");
  const request = { app: "kv", key: "k", voters: 1, place: ["balance=planner"], ...TIMEOUT };
  await eventually("the host takes a shard", () => masters.createShard(request).catch(() => undefined), HANG_MS);
  const planSays = (text: RegExp) => {
    const plan = () => promisify(execFile)(process.execPath, [MAIN, "--master", apiAddress, "--timeout", "2m", "plan"]);
    return eventually(`plan says ${text}`, async () => text.test((await plan()).stdout), HANG_MS);
  };
  await planSays(/planner\.mjs does not exist/);
  await writeFile(module, MODULE);
  await planSays(/the planner wants 0 voters/);
  const { hostId } = await host("b");
  const isThere = async () => (await masters.shard(1, TIMEOUT)).replicas.every((replica) => replica.hostId === hostId);
  await eventually("the shard has moved", isThere, HANG_MS);
  const kinds = (await masters.events(TIMEOUT)).map(({ kind }) => kind);
  assert.ok(kinds.includes("planner.failed") && kinds.includes("planner.recovered"), kinds.join());
});
