/** The background check of a master's own shard. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { createNoNetworkTransportFactory } from "../../deploy/server/no-network.js";
import { filesBelow, flipBitIn } from "../../test/kit/flip-bit.js";
import { createSteadyEnv } from "../../test/kit/steady.js";
import { tempDir } from "../../test/kit/temp.js";
import { eventually } from "../../test/kit/wait.js";
import { MasterStore } from "./store.js";

const ADDRESS = "127.0.0.1:1";
const TEXT = "an old event";

test("a damaged snapshot of shard 0 is saved again, and the master starts from it", async (t) => {
  const stores: MasterStore[] = [];
  t.after(() => stores.at(-1)?.host.close());
  const dataDir = await tempDir();
  const open = async (): Promise<MasterStore> => {
    const members = [{ replicaId: 1, raftAddress: ADDRESS, apiAddress: ADDRESS }];
    const host = { raftAddress: ADDRESS, dataDir, rttMs: 10, env: createSteadyEnv(), dataCheckIntervalMs: 1_000 };
    const known = async () => undefined;
    const store = await MasterStore.open({
      ...host,
      members,
      known,
      onChange() {},
      factories: { transport: createNoNetworkTransportFactory() },
    });
    stores.push(store);
    return store;
  };
  const store = await open();
  await eventually("a deployment", () => store.commit({ kind: "initDeployment", deploymentId: 7, atMs: 1 }));
  await store.commit({ kind: "appendEvent", severity: "info", event: "news", subject: "", text: TEXT, atMs: 1 });
  await store.host.syncRequestSnapshot(0, { compactionOverhead: 0 });
  const [file = ""] = filesBelow(dataDir, /snapshot\.dls$/);
  assert.equal(flipBitIn(file, TEXT), 1);
  await eventually("the snapshot is whole", () => readFileSync(file).includes(TEXT));
  await store.host.close();
  assert.ok((await open()).view().events.some(({ text }) => text === TEXT));
});
