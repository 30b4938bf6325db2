/**
 * Hosts with certificates: the roles for calls, the information in errors, and invalid options that fail before
 * anything is opened.
 */
import assert from "node:assert/strict";
import { once } from "node:events";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { createSecureServer } from "node:http2";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { after, type TestContext, test } from "node:test";
import { connect } from "node:tls";
import { type ClientAccess, HostClient } from "../../shared/client/index.js";
import { silentLogger, type TimerHandle } from "../../shared/env/env.js";
import { createRealEnv } from "../../shared/env/real-env.js";
import { isOpError } from "../../shared/errors.js";
import { TestCa } from "../../test/kit/certificates.js";
import { tempDir } from "../../test/kit/temp.js";
import { eventually, insist } from "../../test/kit/wait.js";
import { kvApp } from "../apps/index.js";
import { NodeHost, type NodeHostOptions } from "../index.js";

const ca = new TestCa();
after(() => ca.remove());
const mutualTls = ca.issue("host");
const { caFile } = mutualTls;
const TOKEN = "t".repeat(40);
const tokenFile = ca.path("tokens");
writeFileSync(tokenFile, `operate ann ${TOKEN}\n`, { mode: 0o600 });

async function open(t: TestContext, options: Partial<NodeHostOptions>): Promise<NodeHost> {
  const dataDir = join(await tempDir(), "host");
  const host = await NodeHost.open({ raftAddress: "127.0.0.1:0", apiAddress: "127.0.0.1:0", dataDir, ...options });
  t.after(() => host.close());
  return host;
}

/** Returns "" or the code and message of the error. */
async function saidTo(t: TestContext, host: NodeHost, access: ClientAccess, act: (c: HostClient) => Promise<unknown>) {
  const client = new HostClient(host.apiAddress, access);
  t.after(() => client.close());
  const error: unknown = await act(client).then(
    () => undefined,
    (reason: unknown) => reason,
  );
  if (error === undefined) return "";
  assert.ok(isOpError(error), String(error));
  return `${error.outcome} ${error.code} ${error.message}`;
}

const infoOf = (client: HostClient): Promise<unknown> => client.info();
const read = (client: HostClient): Promise<unknown> => client.read(1, new Uint8Array(1));
const order = (client: HostClient): Promise<unknown> => client.transferLeader(1, 2);
const NO_SHARD = /^rejected DL_ERR_SHARD_NOT_FOUND/;

test("callers of a host: accepted by certificate or token, or refused with the required role", async (t) => {
  const host = await open(t, { mutualTls, tokenFile, apps: [kvApp()] });
  const clientOf = (name: string, subject: string) => ({ tls: ca.issue(name, { usage: "clientAuth", subject }) });
  assert.match(await saidTo(t, host, { tls: mutualTls }, order), NO_SHARD);
  const reader = clientOf("reader", "/OU=drumline-read/CN=eve");
  assert.equal(await saidTo(t, host, reader, infoOf), "");
  assert.match(
    await saidTo(t, host, reader, read),
    /^rejected DL_ERR_PERMISSION_DENIED .*Calls needs role data; eve has/,
  );
  const app = clientOf("app", "/CN=shop");
  assert.match(await saidTo(t, host, app, read), NO_SHARD);
  assert.match(await saidTo(t, host, app, order), /RequestLeaderTransfer needs role operate; shop has role data/);
  assert.match(await saidTo(t, host, { tls: { caFile }, token: TOKEN }, order), NO_SHARD);
  const nobody = /PERMISSION_DENIED .*neither a valid certificate with a role nor a known token/;
  assert.match(await saidTo(t, host, { tls: { caFile } }, infoOf), nobody);
  assert.match(await saidTo(t, host, { tls: mutualTls, token: "wrong" }, infoOf), nobody);
  const other = new TestCa("another CA");
  const { certFile, keyFile } = other.issue("stranger", { usage: "clientAuth" });
  writeFileSync(ca.path("both.crt"), "");
  assert.throws(() => new HostClient(host.apiAddress, { tls: { caFile, certFile, keyFile } }), /not signed by a CA/);
  const wrongServer = await saidTo(t, host, { tls: { caFile: other.caFile } }, infoOf);
  assert.match(wrongServer, /^rejected DL_ERR_UNREACHABLE .*DL_ERR_TLS|certificate is refused/);
  other.remove();
  assert.throws(() => new HostClient(host.apiAddress, { token: TOKEN }), /a token needs tls/);
});

test("TLS on one side of the gRPC API only is reported, and nothing was sent", async (t) => {
  const secure = await open(t, { mutualTls });
  const plain = await open(t, {});
  assert.match(await saidTo(t, secure, {}, infoOf), /^rejected DL_ERR_UNREACHABLE .*it may require TLS/);
  assert.match(await saidTo(t, plain, { tls: mutualTls }, infoOf), /^rejected DL_ERR_UNREACHABLE .*does not speak TLS/);
});

test("hosts with certificates replicate; listeners get the reason why a host without one is not reached", async (t) => {
  const secure = await open(t, { mutualTls });
  const plain = await open(t, {});
  const failures = secure.observe({ types: ["connectionFailed"] });
  const members = new Map([
    [1, secure.raftAddress],
    [2, plain.raftAddress],
  ]);
  await secure.startApp(members, false, kvApp(), { shardId: 1, replicaId: 1 });
  // On a busy machine an attempt may also fail with a timeout. Then the next one reports the reason.
  for await (const event of failures) {
    assert.ok(event.type === "connectionFailed" && event.target === plain.raftAddress);
    if (/the peer does not speak TLS and this host does: give both sides mutualTls/.test(event.why)) break;
  }
  const third = await open(t, { mutualTls: ca.issue("third") });
  await secure.startApp(new Map([[3, secure.raftAddress]]), false, kvApp(), { shardId: 2, replicaId: 3 });
  await secure.waitReady(2, { timeoutMs: 30_000 });
  await insist(() => secure.syncRequestAddNonVoting(2, 4, third.raftAddress, 0));
  await third.startApp(new Map(), true, kvApp(), { shardId: 2, replicaId: 4 });
  await eventually("the new member knows its leader", () => third.getLeaderId(2)?.leaderId === 3);
});

/** Interval at which the files are checked. */
const POLL_MS = 10_000;

test("renewed certificate files are logged once, and apply to Raft and gRPC", async (t) => {
  const files = ca.issue("renewed-host");
  const lines: string[] = [];
  const polls: (() => void)[] = [];
  const env = createRealEnv({ logger: { ...silentLogger, info: (_fields, text) => void lines.push(text) } });
  const every = (ms: number, call: () => void): TimerHandle => {
    if (ms === POLL_MS) polls.push(call);
    return env.timers.every(ms, call);
  };
  const timers = { ...env.timers, every };
  const host = await open(t, { mutualTls: files, env: { ...env, timers } });
  const serialAt = (address: string): Promise<string> =>
    new Promise((resolve, reject) => {
      const [name, port] = address.split(":");
      const socket = connect(
        { host: name, port: Number(port), rejectUnauthorized: false, ALPNProtocols: ["h2"] },
        () => {
          resolve(socket.getPeerCertificate().serialNumber);
          socket.destroy();
        },
      );
      socket.on("error", reject);
    });
  const before = await serialAt(host.apiAddress);
  ca.issue("renewed-host");
  for (const poll of polls) poll();
  for (const address of [host.apiAddress, host.raftAddress]) {
    await eventually(`a new certificate at ${address}`, async () => (await serialAt(address)) !== before);
  }
  assert.deepEqual(
    lines.filter((line) => line.includes("files changed")),
    ["files changed and are in use"],
  );
});

test("invalid files are refused before anything is created", async () => {
  const dataDir = join(await tempDir(), "never");
  const refuses = async (options: object, expected: RegExp): Promise<void> => {
    const opening = NodeHost.open({ raftAddress: "127.0.0.1:0", dataDir, ...options });
    await assert.rejects(opening, (error) => {
      assert.ok(isOpError(error), String(error));
      assert.equal(error.code, "DL_ERR_INVALID_CONFIG");
      assert.match(error.message, expected);
      return true;
    });
    assert.equal(existsSync(dataDir), false);
  };
  await refuses({ mutualTls: true }, /mutualTls is true, expected an object/);
  await refuses({ mutualTls: { ...mutualTls, keyFile: 5 } }, /mutualTls.keyFile is 5, expected a PEM file/);
  await refuses(
    { mutualTls: { ...mutualTls, checkHostName: "no" } },
    /mutualTls.checkHostName is "no", expected true or/,
  );
  await refuses({ mutualTls: { ...mutualTls, certFile: "nowhere.crt" } }, /certFile nowhere.crt cannot be read/);
  await refuses({ tokenFile }, /mutualTls is undefined, expected certificates beside tokenFile/);
});

test("a client sends nothing to a server whose certificate has the role of a caller", async (t) => {
  const { certFile, keyFile } = ca.issue("reader", { subject: "/OU=drumline-read/CN=reader" });
  let requests = 0;
  const server = createSecureServer({ cert: readFileSync(certFile), key: readFileSync(keyFile) }, (_, response) => {
    requests++;
    response.end();
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const client = new HostClient(`127.0.0.1:${(server.address() as AddressInfo).port}`, {
    tls: { caFile },
    token: TOKEN,
  });
  t.after(() => {
    client.close();
    server.close();
  });
  await assert.rejects(client.info(), /a caller's, not a host's/);
  assert.equal(requests, 0);
});
