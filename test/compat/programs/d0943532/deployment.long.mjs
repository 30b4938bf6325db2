/** Runs objects in a deployment, and uses them from Node, over HTTP and with the `drumline` command. */
import { readFileSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { MasterClient } from "drumline/client";
import { connect } from "drumline/objects";
import { deploy, exits, fails, PATIENT, until, works } from "../kit.mjs";

const shop = fileURLToPath(new URL("./shop.mjs", import.meta.url));
const { master, host, stop } = await deploy(` --app-module ${shop} --objects-port 0`);

const masters = new MasterClient(master.apiAddress);
await until(() => masters.createKeyspace("main", { app: "shop", shards: 2, voters: 1, ...PATIENT }));
await works("a keyspace", async () => (await masters.waitForKeyspace("main", PATIENT)).shards.length);
await fails("a keyspace that is not there", () => masters.keyspace("none", PATIENT));
await fails("too many voters", () => masters.createShard({ app: "kv", voters: 3, ...PATIENT }));
await works("a shard", () => masters.createShard({ app: "kv", voters: 1, name: "orders", ...PATIENT }));
await works("limits", () => masters.setLimits({ copies: 5 }, PATIENT).then(({ copies }) => copies));
masters.close();

const drumline = await connect(host.apiAddress, PATIENT);
const cart = drumline.object("cart", "ann");
await works("a command", () => cart.add("apple", 2));
await works("a query", () => cart.all());
await fails("a refusal", () => cart.add("apple", 0));
await fails("a wrong argument", () => cart.add("apple", "2"));
await fails("an exception", () => cart.crash());
await fails("no such type", () => drumline.object("none", "ann").all());
await works("commands named like later features", async () => [await cart.follow(), await cart.find()]);
await drumline.object("cart", "bob").checkOut();
await works("a message", () => until(async () => (await drumline.object("ledger", "all").lines())[0]));
await works("keys", async () => {
  const keys = [];
  for await (const key of drumline.keys("cart")) keys.push(key);
  return keys;
});
drumline.close();

/** Prints the status, and the body without the wording of its message. */
const http = (path, body, headers = {}) =>
  works(`${path} ${body}`, async () => {
    const post = { method: "POST", body, headers: { "content-type": "application/json", ...headers } };
    const response = await fetch(`http://${host.objectsAddress}${path}`, body === undefined ? { headers } : post);
    const answer = await response.text();
    return [response.status, response.ok ? answer : { ...JSON.parse(answer), message: undefined }];
  });
await http("/main/cart/a%2Fb/add", '["pear",1]');
await http("/main/cart/a%2Fb/all");
await http(`/main/cart/a%2Fb/count?args=${encodeURIComponent('["pear"]')}`);
await http(`/main/cart/a%2Fb/count?args=${encodeURIComponent('["none"]')}`);
await http("/main/cart/cy/add", '["fig",1]', { "idempotency-key": "k" });
await http("/main/cart/cy/add", '["fig",1]', { "idempotency-key": "k" });
await http("/main/cart/cy/add", '["fig",0]');
await http("/main/cart/cy/add", '["fig"]');
await http("/main/cart/cy/add", "[");
await http("/main/cart/cy/keep", "[1]");
await http("/main/cart/cy/crash", "[]");
await http("/main/cart/cy/add", '["fig",1]', { origin: "http://other.example" });
await works("a watch over HTTP", async () => {
  const headers = { accept: "text/event-stream" };
  const response = await fetch(`http://${host.objectsAddress}/main/ledger/all/lines`, { headers });
  let events = "";
  for await (const chunk of response.body.pipeThrough(new TextDecoderStream())) {
    events += chunk;
    if (/^data:.*\n/m.test(events)) return /^data:.*/m.exec(events)[0];
  }
});

await exits("keyspace list", ({ keyspaces }) => keyspaces.map(({ name, app }) => [name, app]));
await exits("object status main");
await exits("object export main objects.jsonl");
await works("the export", () => readFileSync("objects.jsonl", "utf8"));
await exits("object export main objects.jsonl");
await exits("object import main objects.jsonl");
await exits("object import main none.jsonl");
await exits("object status none");
await exits("kv put orders a 1 --timeout 4m");
await exits("kv cas orders a 3 --expect 2");
await exits("shard delete orders");
await exits("shard delete orders --dry-run");
await exits("keyspace delete main --shards");
await exits("keyspace delete main --shards --yes");
await stop();
