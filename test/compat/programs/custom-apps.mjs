/** Uses custom apps under masters: routing by key, `whileLeader`, and a host's readiness. */
import { NodeHost } from "drumline";
import { MasterClient, ShardClient, ShardRegistry } from "drumline/client";
import { command, fails, journal, PATIENT, start, text, until, works } from "./kit.mjs";

const [port] = process.argv.slice(2);
const broker = await start("broker --port 0");
await command(`init --masters ${port} --nats ${broker.url} --down-after 10s`);
const master = await start(`master --data master --ports ${port}`);
const masters = new MasterClient(master.apiAddress, {}, PATIENT);
const app = { name: "journal", kind: "memory", create: () => journal(), whileLeader: ({ propose }) => propose("led") };
const addresses = { raftAddress: "127.0.0.1:0", apiAddress: "127.0.0.1:0" };
const host = await NodeHost.open({ ...addresses, dataDir: "host", apps: [app], master: { nats: broker.url } });
await until(() => masters.createKeyspace("notes", { app: "journal", shards: 2, voters: 1 }));
await masters.waitForKeyspace("notes");
await works("the host is ready", () => until(() => !host.whyNotReady()));

const registry = await ShardRegistry.open([host.apiAddress]);
const client = new ShardClient(registry);
const notes = await until(() => client.keyspace("notes"));
const keys = ["a", "b", "c", "d", "e", "f"];
await works("the shards of keys", () => keys.map((key) => notes.shardIds.indexOf(notes.shardOf(key))));
for (const key of keys) await until(async () => text(await notes.read(key, "", PATIENT)).startsWith("led"));
await works("concurrent proposals", async () => {
  const answers = await Promise.all(keys.map((key) => notes.propose(key, key, PATIENT)));
  return answers.map(({ data }) => text(data));
});
await works("each is applied once", async () =>
  text(await notes.read("a", "", PATIENT))
    .split(",")
    .sort(),
);
await fails("a key that is no string", () => notes.propose(7, "x"));

for (const open of [client, registry, masters]) open.close();
await host.close();
await works("stopped", async () => [await master.stop(), await broker.stop()]);
