/** TCP with mutual TLS: the transport suite, and the errors that both sides get if their certificates do not match. */
import assert from "node:assert/strict";
import { copyFileSync, readFileSync, writeFileSync } from "node:fs";
import { connect, Socket } from "node:net";
import { after, test } from "node:test";
import { createSecureContext } from "node:tls";
import { type CertificateFiles, openCertificates } from "../../shared/access/tls/index.js";
import type { Env } from "../../shared/env/env.js";
import { createRealEnv } from "../../shared/env/real-env.js";
import { TestCa } from "../../test/kit/certificates.js";
import { closeOf, manualTime, TcpHarness } from "../../test/kit/transport/tcp-kit.js";
import { eventually } from "../../test/kit/wait.js";
import { transportSuite } from "../testkit/transport/suite.js";
import { numberedMessage, SAMPLE_SNAPSHOT_HEADER } from "../testkit/transport/suite-kit.js";
import { TransportTestCluster, type TransportTestHost } from "../testkit/transport/test-cluster.js";
import { parseAddress } from "./address.js";
import type { TransportTls } from "./tls-link.js";

const ca = new TestCa();
after(() => ca.remove());
const env = createRealEnv();
const DAY_MS = 86_400_000;
const HOST = ca.issue("host");
const TLS: TransportTls = { certificates: openCertificates(HOST, "host", env), checkHostName: true };

transportSuite("tcp with TLS", () => new TcpHarness(env, TLS));

/** Uses the files without checking them, as an attacker or an older version would. */
function unchecked({ caFile, certFile, keyFile }: CertificateFiles, checkHostName = true): TransportTls {
  const [ca, cert, key] = [readFileSync(caFile), readFileSync(certFile), readFileSync(keyFile)];
  const pem = { ca, cert, key, minVersion: "TLSv1.2" as const };
  const current = { pem, context: createSecureContext(pem), expiresAtMs: 0, caExpiresAtMs: 0 };
  return { certificates: { current, follow: () => () => {} }, checkHostName };
}

/** Runs a test with two hosts, each with its own TLS settings or none. */
async function pair(
  [first, second]: readonly [TransportTls | undefined, TransportTls | undefined],
  body: (c: TransportTestCluster, a: TransportTestHost, b: TransportTestHost) => Promise<void>,
  clock: Env = env,
): Promise<void> {
  const harness = new TcpHarness(clock, first);
  const c = new TransportTestCluster(harness);
  try {
    const a = await c.host({ host: 1 });
    harness.tls = second;
    await body(c, a, await c.host({ host: 2 }));
  } finally {
    await c.close();
  }
}

/** The error with which messages from the first host to the second fail. Snapshots must fail with the same one. */
async function refusal(first: TransportTls | undefined, second: TransportTls | undefined): Promise<string> {
  let why = "";
  await pair([first, second], async (c, a, b) => {
    c.send(a, b.address, numberedMessage(1));
    await Promise.race([
      a.recorder.until(() => a.recorder.unreachable.length > 0),
      b.recorder.until(() => b.recorder.received.length > 0),
    ]);
    assert.deepEqual(
      a.recorder.refused.map((r) => r.code),
      ["DL_ERR_TLS"],
    );
    async function* nothing(): AsyncGenerator<Uint8Array> {}
    await assert.rejects(a.transport.sendSnapshot(b.address, SAMPLE_SNAPSHOT_HEADER, nothing()), {
      code: "DL_ERR_TLS",
    });
    assert.deepEqual([b.recorder.received.length, b.recorder.hellos.length], [0, 0]);
    why = a.recorder.reasons[0] ?? "";
  });
  return why;
}

test("TLS on one side only: in both directions the connecting side learns what to do", async () => {
  assert.match(await refusal(undefined, TLS), /this host speaks TLS and the peer does not: give both sides mutualTls/);
  assert.match(await refusal(TLS, undefined), /the peer does not speak TLS and this host does: give both sides/);
});

test("only peers with a host's certificate of the CA are accepted, others get the reason", async () => {
  const ended = unchecked(ca.issue("ended", { days: -1 }));
  assert.match(await refusal(ended, TLS), /the certificate of "ended" is refused: .*CERT_HAS_EXPIRED/);
  const other = new TestCa("another CA");
  const stranger = unchecked({ ...other.issue("stranger"), caFile: HOST.caFile });
  assert.match(await refusal(stranger, TLS), /the certificate of "stranger" is refused: /);
  const operator = unchecked(ca.issue("ann", { usage: "clientAuth", subject: "/OU=drumline-admin/CN=ann" }));
  assert.match(await refusal(operator, TLS), /the certificate of ann is a client's, not a host's/);
  const reader = unchecked(ca.issue("reader", { subject: "/OU=drumline-read/CN=reader" }));
  assert.match(await refusal(reader, TLS), /the certificate of reader is a client's, not a host's/);
  assert.match(await refusal(TLS, reader), /not a host's/);
  const anything = unchecked(ca.issue("any", { usage: "" }));
  assert.match(await refusal(anything, TLS), /the certificate of any is a client's, not a host's/);
  other.remove();
});

test("the connecting side verifies CA, expiry, purpose, and the name unless disabled", async () => {
  assert.match(await refusal(TLS, unchecked(ca.issue("old", { days: -1 }))), /certificate is refused: .*EXPIRED/);
  const other = new TestCa("another CA");
  const stranger = unchecked({ ...other.issue("stranger"), caFile: HOST.caFile });
  assert.match(await refusal(TLS, stranger), /certificate is refused: /);
  other.remove();
  assert.match(await refusal(TLS, unchecked(ca.issue("any2", { usage: "" }))), /not a host's/);
  const elsewhere = unchecked(ca.issue("elsewhere", { names: "DNS:db7.example" }));
  assert.match(await refusal(TLS, elsewhere), /certificate is refused: .*ALTNAME_INVALID/);
  const lenient: TransportTls = { ...TLS, checkHostName: false };
  await pair([lenient, elsewhere], async (c, a, b) => {
    c.send(a, b.address, numberedMessage(1));
    await b.recorder.until(() => b.recorder.received.length === 1);
  });
});

test("a renewed certificate applies to new connections, without a restart", async () => {
  const files = ca.issue("renewed");
  const certificates = openCertificates(files, "host", env);
  await pair([TLS, { certificates, checkHostName: true }], async (c, a, b) => {
    c.send(a, b.address, numberedMessage(1));
    await b.recorder.until(() => b.recorder.received.length === 1);
    ca.issue("renewed", { names: "DNS:elsewhere.example" });
    await certificates.look();
    c.send(a, b.address, numberedMessage(2));
    await b.recorder.until(() => b.recorder.received.length === 2);
    const third = await c.host({ host: 3 });
    c.send(a, third.address, numberedMessage(3));
    await a.recorder.until(() => a.recorder.unreachable.length === 1);
    assert.match(a.recorder.reasons[0] ?? "", /ALTNAME_INVALID/);
  });
});

test("a removed CA ends the open connections of hosts with its certificates", async () => {
  const old = new TestCa("old CA");
  const caFile = ca.path("both.crt");
  writeFileSync(caFile, Buffer.concat([readFileSync(old.caFile), readFileSync(ca.caFile)]));
  const stolen = openCertificates({ ...old.issue("stolen"), caFile }, "host", env);
  const certificates = openCertificates({ ...HOST, caFile }, "host", env);
  const links = [stolen, certificates].map((one) => ({ certificates: one, checkHostName: true }));
  await pair([links[0], links[1]], async (c, a, b) => {
    c.send(a, b.address, numberedMessage(1));
    await b.recorder.until(() => b.recorder.received.length === 1);
    copyFileSync(ca.caFile, caFile);
    await certificates.look();
    await eventually("the host is refused", () => {
      c.send(a, b.address, numberedMessage(2));
      return a.recorder.refused.length > 0;
    });
    assert.equal(a.recorder.refused[0]?.code, "DL_ERR_TLS");
  });
  old.remove();
});

test("an expired certificate ends the connections of its host, in both directions, and prevents new ones", async () => {
  const clock = manualTime();
  let aheadMs = 0;
  const ending: Env = { ...clock.env, wallClockMs: () => Date.now() + aheadMs };
  const short: TransportTls = {
    certificates: openCertificates(ca.issue("short", { days: 1 }), "host", env),
    checkHostName: true,
  };
  const exchange = async (c: TransportTestCluster, a: TransportTestHost, b: TransportTestHost): Promise<void> => {
    c.send(a, b.address, numberedMessage(1));
    c.send(b, a.address, numberedMessage(2));
    await Promise.all([a, b].map(({ recorder }) => recorder.until(() => recorder.received.length === 1)));
    const lost = (): number[] => [a, b].map(({ recorder }) => recorder.unreachable.length);
    // Time for the host to read its renewed certificate.
    aheadMs = DAY_MS + 5_000;
    clock.advance(5_000);
    c.send(a, b.address, numberedMessage(3));
    await b.recorder.until(() => b.recorder.received.length === 2);
    assert.deepEqual(lost(), [0, 0]);
    aheadMs = DAY_MS + 15_000;
    clock.advance(5_000);
    await eventually("both connections end", () => lost().every((times) => times > 0));
    const ended = /the certificate of short expired on /;
    await eventually("a new connection is refused", () => {
      // Small steps end a backoff, and leave a handshake its time.
      clock.advance(50);
      c.send(a, b.address, numberedMessage(4));
      return a.recorder.reasons.some((reason) => ended.test(reason));
    });
  };
  await pair([short, TLS], exchange, ending);
});

test("a silent or invalid client of a host with TLS is disconnected, and others are served", async () => {
  const clock = manualTime();
  const quiet = async (c: TransportTestCluster, a: TransportTestHost, b: TransportTestHost): Promise<void> => {
    for (const garbage of [undefined, "GET / HTTP/1.1\r\n\r\n", `\x16\x03\x01\x00\x05${"x".repeat(99)}`]) {
      const socket = connect(parseAddress(b.address));
      socket.on("error", () => {});
      socket.resume();
      const closed = closeOf(socket);
      if (garbage !== undefined) socket.write(Buffer.from(garbage, "latin1"));
      // The peer may not have accepted yet, so advance the clock until it has.
      const tick = setInterval(() => clock.advance(2000), 5);
      await closed;
      clearInterval(tick);
    }
    c.send(a, b.hostId, numberedMessage(1));
    await b.recorder.until(() => b.recorder.received.length === 1);
  };
  await pair([TLS, TLS], quiet, clock.env);
});

test("hosts with an intermediate CA and an empty subject stay connected when another CA is removed", async (t) => {
  const old = new TestCa("old CA");
  t.after(() => old.remove());
  const caFile = ca.path("with-old.crt");
  writeFileSync(caFile, Buffer.concat([readFileSync(old.caFile), readFileSync(ca.caFile)]));
  const files = ca.issue("below", { subject: "/", issuer: ca.issueCa("issuing") });
  const certificates = openCertificates({ ...files, caFile }, "host", env);
  const link = { certificates, checkHostName: true };
  await pair([link, link], async (c, a, b) => {
    c.send(a, b.address, numberedMessage(1));
    await b.recorder.until(() => b.recorder.received.length === 1);
    const destroy = t.mock.method(Socket.prototype, "destroy");
    copyFileSync(ca.caFile, caFile);
    await certificates.look();
    assert.equal(destroy.mock.callCount(), 0);
    c.send(a, b.address, numberedMessage(2));
    await b.recorder.until(() => b.recorder.received.length === 2);
  });
});
