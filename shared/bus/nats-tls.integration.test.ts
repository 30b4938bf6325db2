/** NATS over TLS: which server certificates are accepted for which forms of the server's address. */
import assert from "node:assert/strict";
import { X509Certificate } from "node:crypto";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { type AddressInfo, createServer } from "node:net";
import { after, test } from "node:test";
import { startEmbeddedBroker } from "../../deploy/cli/broker/embedded-broker.js";
import { startTlsServer } from "../../test/kit/bus/tls-server.js";
import { TestCa } from "../../test/kit/certificates.js";
import { type Logger, silentLogger } from "../env/env.js";
import { createRealEnv } from "../env/real-env.js";
import { createNatsBus, type NatsTlsOptions } from "./nats-bus.js";
import { parseNatsServerAddress, probeNatsServer, serverIdentityOptions } from "./server-address.js";

const ca = new TestCa();
after(() => ca.remove());
const { caFile } = ca;

interface Attempt {
  readonly host: string;
  /** Names and addresses in the certificate of the server. */
  readonly certified: string;
  readonly tls?: NatsTlsOptions;
}

/** Returns "connected" or the error of the first attempt, and the server names that the bus has sent. */
async function attempt({ host, certified, tls }: Attempt): Promise<readonly [string, readonly string[]]> {
  const server = await startTlsServer(ca.issue("nats", { names: certified }), tls?.handshakeFirst);
  const result = await connected(`nats://${host}:${server.port}`, tls);
  await server.close();
  return [result, server.names];
}

/** Returns "connected", or why the first attempt failed. */
async function connected(servers: string, tls: NatsTlsOptions | undefined): Promise<string> {
  let refused: (why: string) => void = () => {};
  const refusal = new Promise<string>((resolve) => {
    refused = resolve;
  });
  const warn: Logger["warn"] = (fields) => refused(JSON.stringify(fields));
  const env = createRealEnv({ logger: { ...silentLogger, warn } });
  const bus = createNatsBus({ servers, env, ...(tls === undefined ? {} : { tls }) });
  const ready = bus.ready({ timeoutMs: 60_000 }).then(() => "connected");
  ready.catch(() => {});
  const result = await Promise.race([ready, refusal]);
  await bus.close();
  return result;
}

test("the certificate must have the address or name that the client uses", async () => {
  const tls = { caFile };
  assert.deepEqual(await attempt({ host: "127.0.0.1", certified: "IP:127.0.0.1", tls }), ["connected", []]);
  assert.deepEqual(await attempt({ host: "localhost", certified: "DNS:localhost", tls }), ["connected", ["localhost"]]);
  for (const [host, certified] of [
    ["127.0.0.1", "IP:127.0.0.2"],
    ["localhost", "DNS:another"],
  ] as const) {
    const [refusal] = await attempt({ host, certified, tls });
    assert.match(refusal, /does not match certificate's altnames/, host);
  }
});

test("a certificate for localhost is accepted only for addresses of this machine", () => {
  const { certFile } = ca.issue("local", { names: "DNS:localhost" });
  const certificate = new X509Certificate(readFileSync(certFile)).toLegacyObject();
  const refusal = (host: string) => serverIdentityOptions({ host }).checkServerIdentity("", certificate);
  for (const host of ["localhost", "127.0.0.1", "::1"]) assert.equal(refusal(host), undefined, host);
  assert.match(refusal("192.0.2.7")?.message ?? "", /does not match certificate's altnames/);
});

test("a server may expect TLS from the first byte", async () => {
  const certified = "IP:127.0.0.1,DNS:localhost";
  for (const host of ["127.0.0.1", "localhost"]) {
    const [result] = await attempt({ host, certified, tls: { caFile, handshakeFirst: true } });
    assert.equal(result, "connected");
  }
  const [refusal] = await attempt({
    host: "127.0.0.1",
    certified: "DNS:another",
    tls: { caFile, handshakeFirst: true },
  });
  assert.match(refusal, /does not match certificate's altnames/);
});

test("connecting leaves no unfinished TLS handshake for the server to log", async (t) => {
  for (const handshakeFirst of [false, true]) {
    const server = await startTlsServer(ca.issue("nats", { names: "IP:127.0.0.1" }), handshakeFirst);
    t.after(() => server.close());
    assert.equal(await connected(`nats://127.0.0.1:${server.port}`, { caFile, handshakeFirst }), "connected");
    assert.equal(server.countUnfinished(), 0);
  }
});

test("a frozen server that should begin with TLS fails the probe", async (t) => {
  const server = createServer((socket) => socket.on("error", () => {}).resume()).listen(0, "127.0.0.1");
  await once(server, "listening");
  t.after(() => server.close());
  const address = parseNatsServerAddress(`127.0.0.1:${(server.address() as AddressInfo).port}`);
  const options = { timers: createRealEnv().timers, timeoutMs: 100, signal: t.signal, greeting: false };
  await assert.rejects(probeNatsServer(address, options), { code: "DL_ERR_UNREACHABLE" });
});

test("a server that requires TLS gets it without settings, verified with the system's CAs", async () => {
  const [refusal, names] = await attempt({ host: "localhost", certified: "DNS:localhost" });
  assert.match(refusal, /unable to verify the first certificate/);
  assert.deepEqual(names, ["localhost"]);
});

test("a server without TLS, or one that starts without it, is named in the error", async () => {
  const plain = await startEmbeddedBroker({ port: 0 });
  const address = `nats://127.0.0.1:${plain.port}`;
  assert.match(await connected(address, { caFile }), /does not offer TLS, which natsCa .* requires/);
  assert.match(await connected(address, { caFile, handshakeFirst: true }), /natsTlsFirst is for servers with/);
  await plain.close();
});
