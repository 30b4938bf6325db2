/** When the TCP transport reports that a peer's process has ended: directly and behind a proxy, with and without TLS. */
import assert from "node:assert/strict";
import { after, type TestContext, test } from "node:test";
import { openCertificates } from "../../shared/access/tls/index.js";
import { createRealEnv } from "../../shared/env/real-env.js";
import { TestCa } from "../../test/kit/certificates.js";
import { LinkProxy } from "../../test/kit/transport/link-proxy.js";
import { greetAs, TcpHarness } from "../../test/kit/transport/tcp-kit.js";
import { eventually } from "../../test/kit/wait.js";
import { numberedMessage } from "../testkit/transport/suite-kit.js";
import { TransportTestCluster } from "../testkit/transport/test-cluster.js";
import { Lane } from "./hello.js";
import type { TransportTls } from "./tls-link.js";

const ca = new TestCa();
after(() => ca.remove());
const env = createRealEnv();
const TLS: TransportTls = { certificates: openCertificates(ca.issue("host"), "host", env), checkHostName: true };

/** Two hosts with a message connection in each direction. `a` reaches `b` at `target`. */
async function connected(t: TestContext, tls: TransportTls | undefined, isProxied: boolean) {
  const c = new TransportTestCluster(new TcpHarness(env, tls));
  const [a, b] = [await c.host({ host: 1 }), await c.host({ host: 2 })];
  const [there, back] = [await LinkProxy.open(b.address), await LinkProxy.open(a.address)];
  t.after(() => Promise.all([c.close(), there.close(), back.close()]));
  const target = isProxied ? there.address : b.address;
  c.send(a, target, numberedMessage(1));
  c.send(b, isProxied ? back.address : a.address, numberedMessage(1));
  await eventually("both are connected", () => a.recorder.received.length + b.recorder.received.length === 2);
  const ended = () => eventually("the end is reported", () => a.recorder.ended.length > 0);
  return { c, a, b, there, back, target, ended };
}

for (const tls of [undefined, TLS]) {
  const kind = tls === undefined ? "TCP" : "TLS";

  for (const isProxied of [false, true]) {
    test(`${kind}: a peer that ends${isProxied ? " behind a proxy" : ""} is reported once, without any message to it`, async (t) => {
      const { c, a, b, target, ended } = await connected(t, tls, isProxied);
      await b.transport.close();
      await ended();
      const failures = a.recorder.unreachable.length;
      await c.sendUntil(a, target, () => a.recorder.unreachable.length > failures + 1);
      assert.deepEqual(a.recorder.ended, [target]);
    });
  }

  test(`${kind}: a reset of both connections is no evidence`, async (t) => {
    const { a, there, back } = await connected(t, tls, true);
    there.reset();
    back.reset();
    await eventually("it has connected again", () => a.recorder.connected.length === 2);
    assert.deepEqual(a.recorder.ended, []);
  });

  test(`${kind}: a peer that refuses connections has not ended until its own connection closes`, async (t) => {
    const { c, a, there, back, target, ended } = await connected(t, tls, true);
    there.cut();
    await c.sendUntil(a, target, () => a.recorder.unreachable.length > 6);
    assert.deepEqual(a.recorder.ended, []);
    back.cut();
    await ended();
  });

  test(`${kind}: an open snapshot stream is no sign of life`, async (t) => {
    const { a, b, ended } = await connected(t, tls, false);
    const stream = await greetAs(b.hello, a.address, Lane.Snapshot, tls);
    t.after(() => stream.destroy());
    await eventually("the stream is open", () => a.transport.stats().connections === 3);
    await b.transport.close();
    await ended();
    assert.equal(a.transport.stats().connections, 1);
  });
}
