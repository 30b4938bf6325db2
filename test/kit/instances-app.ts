/**
 * An application for tests of `startInstances`. Each instance opens a host in the directory that the URL of this module
 * names, and writes its number, process id and host id to a file there.
 */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import type { NodeHost } from "../../nodehost/host/nodehost.js";
import type { Instance } from "../../nodehost/instances/instance.js";

export async function start(instance: Instance): Promise<NodeHost> {
  const directory = new URL(import.meta.url).searchParams.get("directory") ?? "";
  const host = await instance.openHost({ raftAddress: "127.0.0.1:0", dataDir: join(directory, "data") });
  const { hostId } = host;
  const row = { number: instance.number, count: instance.count, pid: process.pid, hostId };
  writeFileSync(join(directory, `instance-${instance.number}.json`), JSON.stringify(row));
  return host;
}
