/** An embedded host connects to NATS servers that demand a certificate or credentials. */
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { skipWithoutNatsServer, startNatsServer } from "../../test/kit/bus/nats-server.js";
import { TestCa } from "../../test/kit/certificates.js";
import { tempDir } from "../../test/kit/temp.js";
import { eventually } from "../../test/kit/wait.js";
import { NodeHost, type NodeHostOptions } from "../index.js";

const skip = skipWithoutNatsServer();

async function open(options: Partial<NodeHostOptions>): Promise<NodeHost> {
  return await NodeHost.open({ raftAddress: "127.0.0.1:0", dataDir: await tempDir(), deploymentId: 7, ...options });
}

async function connects(t: TestContext, flags: readonly string[], options: Partial<NodeHostOptions>): Promise<void> {
  const server = await startNatsServer(flags);
  t.after(() => server.stop());
  await using host = await open({ ...options, master: { ...options.master, nats: `nats://127.0.0.1:${server.port}` } });
  await eventually("a connection", () => /^drumline_bus_connected 1$/m.test(host.writeHealthMetrics()) || undefined);
}

test("with natsCa, the host shows its certificate to a server that asks for one", { skip }, async (t) => {
  const ca = new TestCa();
  t.after(() => ca.remove());
  const { caFile, certFile, keyFile } = ca.issue("nats");
  const flags = ["--tlsverify", "--tlscacert", caFile, "--tlscert", certFile, "--tlskey", keyFile];
  await connects(t, flags, { mutualTls: ca.issue("host"), master: { natsCa: caFile } });
});

test("the host logs in with a password or a token", { skip }, async (t) => {
  await connects(t, ["--user", "host", "--pass", "one"], { master: { natsUser: "host", natsPassword: "one" } });
  await connects(t, ["--auth", "two"], { master: { natsToken: "two" } });
});

test("a wrong option is named, and a secret is not shown", async () => {
  for (const [given, message] of [
    [{ natsCreds: await tempDir() }, /natsCreds .* cannot be read/],
    [{ natsTlsFirst: "yes" }, /master\.natsTlsFirst is "yes"/],
    [{ natsInboxPrefix: "my inbox" }, /master\.natsInboxPrefix is "my inbox", expected a NATS subject/],
    [{ natsInboxPrefix: "_INBOX." }, /master\.natsInboxPrefix is "_INBOX\."/],
    [{ natsInboxPrefix: "_INBOX.*" }, /master\.natsInboxPrefix is "_INBOX\.\*"/],
    [{ natsUser: "host" }, /must be used together/],
    [{ natsToken: "one", natsNkey: "seed" }, /mutually exclusive/],
    [{ natsPassword: 1234 }, /master\.natsPassword is not valid, expected a non-empty string$/],
  ] as const) {
    const master = Object.assign({ nats: "nats://127.0.0.1:1" }, Object(given));
    await assert.rejects(open({ master }), { code: "DL_ERR_INVALID_CONFIG", message });
  }
});
