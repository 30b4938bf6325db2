/**
 * A client application beside its deployment: it knows only the addresses of some hosts and the names of its shards.
 * The example kills the host of the leader, and the application continues. `npm run example find-shards`
 */
import { fileURLToPath } from "node:url";
import { ShardClient, ShardRegistry } from "drumline/client";
import { bytesOf, textOf } from "./cluster.js";
import { openDeployment } from "./deployment.js";

const LONG_TIMEOUT = { timeoutMs: 60_000 };
const deployment = await openDeployment(fileURLToPath(new URL("./votes-app.js", import.meta.url)));
try {
  const registry = await ShardRegistry.open(deployment.addresses.slice(0, 2));
  const client = new ShardClient(registry);
  await deployment.run("shard", "create", "--app", "votes", "--name", "lunch");

  const { shardId } = await registry.waitFor({ app: "votes", name: "lunch" }, LONG_TIMEOUT);
  console.log(`"lunch" is shard ${shardId} on ${registry.addressesOf(shardId).length} hosts`);

  // Within a session a vote counts once, even if its host dies before it can respond.
  const session = await client.withSession(shardId, LONG_TIMEOUT);
  const vote = async (dish: string): Promise<number> =>
    (await session.propose(bytesOf(JSON.stringify(dish)), LONG_TIMEOUT)).value;
  await vote("soup");
  const [leader = ""] = registry.addressesOf(shardId);
  deployment.kill(leader);
  await vote("soup");
  console.log(`soup has ${await vote("soup")} votes, one from before its host was killed`);

  // The first changes of `watch` describe the current state.
  for await (const { isCurrent } of registry.watch()) {
    const addresses = registry.addressesOf(shardId);
    if (isCurrent && addresses.length === 3 && !addresses.includes(leader)) break;
  }
  console.log("the shard has three replicas again, none on the host that was killed");
  const votes = await client.read(shardId, new Uint8Array(), { ...LONG_TIMEOUT, from: "nearest" });
  console.log(`the nearest replica says ${textOf(votes ?? new Uint8Array())}`);
  client.close();
  registry.close();
} finally {
  await deployment.close();
}
