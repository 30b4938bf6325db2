/** A script that runs a deployment with the `drumline` command, and relies on exit codes and JSON. */
import { deploy, exits, works } from "../kit.mjs";

await exits("--version");
await exits("no-such-verb");
await exits("status --no-such-flag");
await exits("nodehost --rtt-ms fast");

const { host, stop } = await deploy(" --label zone=a");
await exits("status", ({ mode, hosts, shards, leaderId }) => [mode, hosts, shards, leaderId]);
await exits("host list", ({ hosts }) => hosts.map(({ state, labels, apps }) => [state, labels.zone, apps]));
await exits("shard create --app kv --voters 1 --name orders --key first", ({ shardIds }) => shardIds);
await exits("shard create --app kv --voters 1 --name orders --key first", ({ shardIds }) => shardIds);
await exits("shard create --app kv --voters 1 --name orders");
await exits("shard create --app kv --voters 3");
await exits("shard create --app none --voters 1");
await exits("kv put orders a 1 --timeout 4m", ({ status }) => status);
await exits("kv get orders a", ({ value }) => value);
await exits("kv get orders none");
await exits("kv delete orders a", ({ status }) => status);
await exits("shard show 1", ({ name, app, voters }) => [name, app, voters]);
await exits("shard show 99");
await exits("shard change orders --name renamed");
await exits("scheduler pause --reason test");
await exits("scheduler resume");
await works("probes", async () => {
  const paths = ["/healthz", "/readyz", "/metrics", "/none"];
  return await Promise.all(paths.map(async (path) => (await fetch(`http://${host.httpAddress}${path}`)).status));
});
await exits("shard delete renamed --yes");
await stop();
await exits("status --timeout 1s");
