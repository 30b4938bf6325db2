/**
 * Replicated SQLite under masters. The example writes rows, enables a new command, kills the host of the leader, shows how the masters replace
 * its replica, and queries the new one. `npm run example sql`
 */
import { setTimeout } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { MasterClient, ShardClient, ShardRegistry } from "drumline/client";
import { textOf } from "../cluster.js";
import { openDeployment } from "../deployment.js";
import { REFUSED } from "./machine.js";
import { hasSqlite, NEEDS_NODE } from "./sqlite.js";

if (!hasSqlite) {
  console.error(NEEDS_NODE);
  process.exit(1);
}

const PATIENT = { timeoutMs: 60_000 };
const BOOKS = 300;
const deployment = await openDeployment(fileURLToPath(new URL("./app.js", import.meta.url)));
try {
  const masters = new MasterClient(deployment.master);
  const shardId = await masters.createShard({ app: "library", name: "books", ...PATIENT });
  await masters.waitForShards([shardId], PATIENT);
  const registry = await ShardRegistry.open(deployment.addresses);
  await registry.waitFor({ name: "books" }, PATIENT);
  const client = new ShardClient(registry);

  // Within a session a statement runs once, even if its host dies before it can respond.
  const session = await client.withSession(shardId, PATIENT);
  const run = async (name: string, ...parameters: unknown[]): Promise<string> => {
    const { value, data } = await session.propose(JSON.stringify([name, ...parameters]), PATIENT);
    return value === REFUSED ? `refused (${textOf(data)})` : `${value} ${value === 1 ? "row" : "rows"} changed`;
  };
  for (let id = 1; id <= BOOKS; id++) await run("addBook", id, id % 3 === 0 ? "poetry" : "novels", 1);
  const before = registry.addressesOf(shardId);
  console.log(`${BOOKS} books are in the SQLite files of ${before.length} hosts`);

  // A command of a later release is enabled once every host has its code.
  console.log(`move a copy: ${await run("moveCopy", { from: 1, to: 2 })}`);
  for (const address of before) {
    const known = await client.host(address).read(shardId, '["commands"]', PATIENT);
    if (!JSON.parse(textOf(known ?? new Uint8Array())).includes("moveCopy"))
      throw new Error(`${address} still has the old release`);
  }
  await run("enable", "moveCopy");
  console.log(`move it after "enable": ${await run("moveCopy", { from: 1, to: 2 })}`);

  // After many writes this happens by itself. Without the log, a new replica needs a copy of the database.
  for (const address of before) await client.host(address).requestSnapshot(shardId, { compactionOverhead: 1 }, PATIENT);

  const [leader = ""] = before;
  let seen = (await masters.events()).at(-1)?.sequence ?? 0;
  deployment.kill(leader);
  const killedMs = performance.now();
  const say = (text: string): void => console.log(`${((performance.now() - killedMs) / 1000).toFixed(1)} s: ${text}`);
  say("the host of the leader is killed");
  say(`lend book 7: ${await run("lend", 7)}`);
  say(`lend it again: ${await run("lend", 7)}`);

  let added: string | undefined;
  for (let isRepaired = false; !isRepaired; ) {
    await setTimeout(100);
    added = registry.addressesOf(shardId).find((address) => !before.includes(address));
    isRepaired = added !== undefined && (await masters.shard(shardId)).state === "healthy";
    for (const { sequence, kind, text } of await masters.events({ after: seen })) {
      seen = sequence;
      if (/^(host|operation)\./.test(kind)) say(`${kind}: ${text}`);
    }
  }
  say("the shard has three voters again");

  // A stale read never leaves the host that it asks, so these rows come from the new file.
  const rows = await client.host(added ?? "").read(shardId, '["shelves"]', { stale: true, ...PATIENT });
  console.log(`the new replica says ${textOf(rows ?? new Uint8Array())}`);
  for (const open of [client, registry, masters]) open.close();
} finally {
  await deployment.close();
}
