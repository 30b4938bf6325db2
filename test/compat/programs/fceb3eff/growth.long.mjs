/** Lets a keyspace grow by commands, under a client. */
import { writeFileSync } from "node:fs";
import { connect } from "drumline/objects";
import { command, deploy, exits, PATIENT, until, works } from "../kit.mjs";

const shop = JSON.stringify(new URL("./shop.mjs", import.meta.url).href);
writeFileSync("booking.mjs", `import { defineBooking } from ${shop};\nexport const Booking = defineBooking(1);\n`);
const { host, stop } = await deploy(" --app-module booking.mjs");
await until(async () => JSON.parse((await command("status --json")).stdout).featureLevel >= 4);
await exits("keyspace create main --app booking --shards 1 --voters 1");
const drumline = await until(() => connect(host.apiAddress, PATIENT));
const keys = ["a", "b", "c", "d"];
for (const key of keys) await drumline.object("booking", key).add(1);

await exits("keyspace change main --shards 2 --dry-run");
await exits("keyspace change main --shards 2 --allow-pause --wait");
await exits("shard split 2 --allow-pause --wait");
await exits("shard split 1");
await exits("keyspace change main --shards 1");
await exits("keyspace create main --app booking --shards 1 --voters 1");
await works("calls of a client from before", () =>
  Promise.all(keys.map((key) => drumline.object("booking", key).add(1))),
);
await works("its shards", async () => (await drumline.status()).map(({ shardId, objects }) => [shardId, objects]));
await exits("keyspace change main --shards auto");
drumline.close();
await stop();
