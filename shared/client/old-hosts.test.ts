/** Forwarding and deployment ids beside hosts of version 0.3, which know neither. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Metadata } from "@grpc/grpc-js";
import { Forwarder } from "../../nodehost/grpc/forwarder.js";
import { oldBuild } from "../../test/compat/old-build.js";
import { TestCa } from "../../test/kit/certificates.js";
import { tempDir } from "../../test/kit/temp.js";
import { eventually, HANG_MS } from "../../test/kit/wait.js";
import { Access, CALLER_KEY } from "../access/index.js";
import { decodeValue, encodeValue } from "../objects/value.js";
import { askDeployment } from "./hosts/ask-host.js";
import { HostClient } from "./index.js";

test("a host of version 0.3 tells its deployment, takes forwarded calls in their caller's name, and forwards none", async (t) => {
  const ca = new TestCa();
  t.after(() => ca.remove());
  const mutualTls = ca.issue("host");
  const old = await oldBuild("ef507d80");
  const [{ NodeHost }, objects] = [await old.library(), await old.objects()];
  const addresses = { raftAddress: "127.0.0.1:0", apiAddress: "127.0.0.1:0" };
  const host = await NodeHost.open({ ...addresses, dataDir: await tempDir(), rttMs: 10, deploymentId: 7, mutualTls });
  t.after(() => host.close());
  const Room = objects.defineObject("room", {
    initial: () => ({}),
    commands: {},
    queries: { me: ({ caller }) => caller },
  });
  objects.objectCalls(host, { commandLimitMs: 0 });
  const app = objects.objectApp("rooms", [Room]);
  await host.startApp(new Map([[1, host.raftAddress]]), false, app, { shardId: 1, replicaId: 1 });
  const { hostId, raftAddress, apiAddress: address } = host;
  const access = new Access({ tls: mutualTls });
  assert.equal(await eventually("an answer", () => askDeployment(address, access, new AbortController().signal)), 7);

  const call = { shardId: 1, type: "room", key: "a", name: "me", args: encodeValue([], "") };
  const registry = { hostsOf: async () => [{ hostId, raftAddress, apiAddress: address, incarnation: 1 }] };
  const forwarder = new Forwarder({ hostId: "new", registry, tls: mutualTls, now: () => 0, deploymentId: () => 7 });
  t.after(() => forwarder.close());
  const ofEve = new Metadata();
  ofEve.set(CALLER_KEY, "eve");
  const answer = await eventually("a leader", () =>
    forwarder.forwardTo({ address, objectCall: { ...call, caller: "ann" } }, ofEve),
  );
  assert.equal(decodeValue(answer.objectCall?.value ?? assert.fail("no value")), "eve");

  const client = new HostClient(address, access);
  t.after(() => client.close());
  const refused = { code: "DL_ERR_NOT_IMPLEMENTED", outcome: "rejected" };
  await assert.rejects(client.callObject(call, { timeoutMs: HANG_MS }, address), refused);
});
