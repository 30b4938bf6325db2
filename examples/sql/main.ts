/**
 * A sharded task queue on replicated SQLite. The example pushes tasks, lets a lease expire, enables the command of a new
 * release, splits shards, and kills a host while it pushes more tasks. `npm run example sql`
 */
import { setTimeout } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { MasterClient, ShardClient, ShardRegistry } from "drumline/client";
import { openDeployment } from "../deployment.js";
import { Queues } from "./queues.js";

const PATIENT = { timeoutMs: 60_000 };
const NAMES = Array.from({ length: 30 }, (_, at) => `queue-${at}`);
const deployment = await openDeployment(fileURLToPath(new URL("./app.js", import.meta.url)));
try {
  await deployment.run("keyspace", "create", "tasks", "--app", "tasks", "--shards", "4");
  const registry = await ShardRegistry.open(deployment.addresses);
  const client = new ShardClient(registry);
  const keyspace = await client.keyspace("tasks", PATIENT);
  const queues = new Queues(keyspace, PATIENT);

  const fill = async (queue: string): Promise<void> => {
    for (let number = 0; number < 10; number++) await queues.push(queue, `task ${number}`);
  };
  const total = async (): Promise<number> => {
    const counts = await Promise.all(NAMES.map((queue) => queues.counts(queue)));
    return counts.reduce((sum, { waiting, leased }) => sum + waiting + leased, 0);
  };
  await Promise.all(NAMES.map(fill));
  console.log(`${await total()} tasks are in ${NAMES.length} queues on ${keyspace.shardIds.length} shards`);

  await queues.push("mail", "welcome");
  const abandoned = await queues.lease("mail", 500);
  console.log(`a worker leases "${abandoned?.body}" (attempt ${abandoned?.attempt}), and never finishes it`);
  await queues.whenWaiting("mail");
  const task = await queues.lease("mail", 60_000);
  console.log(`after the lease has expired, another worker gets "${task?.body}" (attempt ${task?.attempt})`);
  if (task !== undefined) await queues.finish("mail", task);

  // The command of a later release is enabled on each shard, once every host has its code.
  await queues.clear("queue-1").catch((error: Error) => console.log(`clear a queue: ${error.message}`));
  for (const shardId of keyspace.shardIds) await client.propose(shardId, '["enable", "clear"]', PATIENT);
  console.log(`clear it after "enable": ${await queues.clear("queue-1")} tasks`);

  const masters = new MasterClient(deployment.master);
  await masters.waitForKeyspace("tasks", PATIENT);
  const growing = Promise.all(NAMES.map(fill));
  await deployment.run("keyspace", "change", "tasks", "--shards", "6", "--wait");
  await growing;
  console.log(`after two splits, ${await total()} tasks are on ${keyspace.shardIds.length} shards`);

  let seen = (await masters.events()).at(-1)?.sequence ?? 0;
  const [victim = ""] = registry.addressesOf(keyspace.shardOf("queue-0"));
  const pushing = Promise.all(NAMES.map(fill));
  deployment.kill(victim);
  const killedMs = performance.now();
  const say = (text: string): void => console.log(`${((performance.now() - killedMs) / 1000).toFixed(1)} s: ${text}`);
  say("the host of a leader is killed");
  await pushing;
  say("300 more tasks are pushed");

  for (let isRepaired = false; !isRepaired;) {
    await setTimeout(100);
    const isReplaced = keyspace.shardIds.every((shardId) => !registry.addressesOf(shardId).includes(victim));
    isRepaired = isReplaced && (await masters.shards({ unhealthy: true })).length === 0;
    for (const { sequence, kind, text } of await masters.events({ after: seen })) {
      seen = sequence;
      if (/^(host|operation)\./.test(kind)) say(`${kind}: ${text}`);
    }
  }
  say("all shards have three voters again");
  console.log(`the queues hold ${await total()} tasks`);
  for (const open of [client, registry, masters]) open.close();
} finally {
  await deployment.close();
}
