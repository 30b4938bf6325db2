/** Readiness of a host whose peers' names cannot be resolved. The transport is real, and the resolver is a mock. */
import assert from "node:assert/strict";
import dns from "node:dns";
import { type TestContext, test } from "node:test";
import { pause } from "../../shared/env/env.js";
import { KV, reservedAddress, SHARD } from "../../test/kit/hosts.js";
import { createSteadyEnv } from "../../test/kit/steady.js";
import { tempDir } from "../../test/kit/temp.js";
import { eventually } from "../../test/kit/wait.js";
import { NodeHost } from "../host/nodehost.js";

const RTT_MS = 10;
const env = createSteadyEnv();

/** Starts the first of three members. Every lookup of a peer fails with `code`, or never ends if that is undefined. */
async function startFirstMember(t: TestContext, code: string | undefined): Promise<NodeHost> {
  const { lookup } = dns;
  t.mock.method(dns, "lookup", (name: string, ...rest: [object, (error: Error) => void]) => {
    if (!name.startsWith("peer-")) return Reflect.apply(lookup, dns, [name, ...rest]);
    if (code !== undefined) setImmediate(rest[1], Object.assign(new Error(code), { code, syscall: "getaddrinfo" }));
  });
  const raftAddress = await reservedAddress();
  const host = await NodeHost.open({ raftAddress, dataDir: await tempDir(), rttMs: RTT_MS, env });
  t.after(() => host.close());
  const members = new Map([raftAddress, "peer-2:7500", "peer-3:7500"].map((address, at) => [at + 1, address]));
  await host.startApp(members, false, KV, { shardId: SHARD, replicaId: 1 });
  return host;
}

for (const code of ["ENOTFOUND", "EAI_AGAIN", "EAI_FAIL", undefined]) {
  test(`the first host of a cold start becomes ready if lookups end with ${code ?? "no answer"}`, async (t) => {
    const readiness = (await startFirstMember(t, code)).watchReadiness(() => true);
    await eventually("readiness", () => readiness.why === "");
  });
}

test("a host whose lookups fail stays unready while nothing shows that its network works", async (t) => {
  let hasNetwork = false;
  const readiness = (await startFirstMember(t, "EAI_AGAIN")).watchReadiness(() => hasNetwork);
  const reason = /the name of peer peer-2:7500 cannot be resolved/;
  await eventually("the reason", () => reason.test(readiness.why));
  // Ten election timeouts. The wait for stopped peers is three.
  await pause(env.timers, 100 * RTT_MS);
  assert.match(readiness.why, reason);
  hasNetwork = true;
  await eventually("readiness", () => readiness.why === "");
});
