/**
 * Requirements of the NATS bus only: it finds its broker, handles brokers that hang or refuse it, and leaves no socket
 * open.
 */
import assert from "node:assert/strict";
import { createSocket } from "node:dgram";
import dns, { getServers, setServers } from "node:dns";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { describe, it } from "node:test";
import {
  type EmbeddedBroker,
  type EmbeddedBrokerOptions,
  startEmbeddedBroker,
} from "../../deploy/cli/broker/embedded-broker.js";
import { skipWithoutNatsServer, startNatsServer } from "../../test/kit/bus/nats-server.js";
import { RawClient } from "../../test/kit/bus/raw-nats-client.js";
import { TcpRelay } from "../../test/kit/bus/tcp-relay.js";
import { tempDir } from "../../test/kit/temp.js";
import { eventually } from "../../test/kit/wait.js";
import type { Logger } from "../env/env.js";
import { createRealEnv } from "../env/real-env.js";
import { isOpError } from "../errors.js";
import { LIMITS } from "../limits.js";
import { createNatsBus, type NatsBusOptions } from "./nats-bus.js";
import type { Bus, BusStatus } from "./port.js";
import { formatNatsHostPort, parseNatsServerAddress, probeNatsServer } from "./server-address.js";

const LONG_TIMEOUT = { timeoutMs: 20_000 };
const code = (wanted: string) => (error: unknown) => isOpError(error) && error.code === wanted;

function until(bus: Bus, wanted: (status: BusStatus) => boolean): Promise<void> {
  return new Promise((resolve) => {
    const stop = bus.onStatus((status) => {
      if (!wanted(status)) return;
      stop();
      resolve();
    });
    if (wanted(bus.status())) resolve();
  });
}

/** Records log lines above debug. */
function notes() {
  const said: string[] = [];
  const logger: Logger = {
    debug() {},
    info: (_fields, message) => said.push(`info ${message}`),
    warn: (_fields, message) => said.push(`warn ${message}`),
    error: (_fields, message) => said.push(`error ${message}`),
    child: () => logger,
  };
  return { said, logger };
}

interface World {
  readonly broker: EmbeddedBroker;
  readonly relay: TcpRelay;
  bus(options?: Partial<NatsBusOptions>): Bus;
}

async function withWorld(options: EmbeddedBrokerOptions, body: (world: World) => Promise<void>): Promise<void> {
  const broker = await startEmbeddedBroker({ port: 0, ...options });
  const relay = await TcpRelay.start(broker.port);
  const buses: Bus[] = [];
  const alive = setInterval(() => {}, 60_000);
  try {
    await body({
      broker,
      relay,
      bus: (more) => {
        const bus = createNatsBus({
          servers: `127.0.0.1:${relay.port}`,
          env: createRealEnv(),
          reconnectMinMs: 5,
          reconnectMaxMs: 20,
          ...more,
        });
        buses.push(bus);
        return bus;
      },
    });
  } finally {
    for (const bus of buses) await bus.close();
    await relay.close();
    await broker.close();
    clearInterval(alive);
  }
}

describe("NATS bus", () => {
  it("logs once that the broker is unreachable, once that it is back, and keeps trying", () =>
    withWorld({}, async ({ broker, relay, bus }) => {
      const { said, logger } = notes();
      relay.lead(undefined);
      const waiter = bus({ env: createRealEnv({ logger }) });
      await relay.until(() => relay.accepted >= 5);
      assert.deepEqual(said, ["warn the message bus is unreachable; retrying"]);
      relay.lead(broker.port);
      await waiter.ready(LONG_TIMEOUT);
      assert.deepEqual(said.slice(1), ["info connected to the message bus"]);
      relay.lead(undefined);
      relay.cut();
      const accepted = relay.accepted;
      await relay.until(() => relay.accepted >= accepted + 3);
      relay.lead(broker.port);
      await until(waiter, (now) => now.connects === 2);
      assert.deepEqual(said.slice(2), [
        "warn the message bus is unreachable; retrying",
        "info connected to the message bus",
      ]);
    }));

  it("abandons a frozen broker, reconnects, and leaves no connection", () =>
    withWorld({}, async ({ relay, bus }) => {
      const one = bus({ pingIntervalMs: 100, connectTimeoutMs: 50 });
      await one.ready(LONG_TIMEOUT);
      relay.freeze();
      // Exceeds the kernel's buffers, so that bytes wait in this process. Then the client does not close by itself.
      for (let at = 0; at < 40; at++) one.publish("x", new Uint8Array(500_000));
      await until(one, (now) => !now.connected);
      assert.throws(() => one.publish("x", new Uint8Array(1)), code("DL_ERR_BUS_LOST"));
      const accepted = relay.accepted;
      await relay.until(() => relay.accepted >= accepted + 3);
      relay.thaw();
      await until(one, (now) => now.connected);
      assert.ok(one.status().connects >= 2);
      await one.close();
      await relay.until(() => relay.open === 0);
    }));

  it("closes although the broker reads no bytes", () =>
    withWorld({}, async ({ relay, bus }) => {
      const one = bus();
      await one.ready(LONG_TIMEOUT);
      relay.freeze();
      for (let at = 0; at < 40; at++) one.publish("x", new Uint8Array(500_000));
      const pending = assert.rejects(one.request("x", new Uint8Array(1), LONG_TIMEOUT), code("DL_ERR_CLOSED"));
      await Promise.all([one.close(), pending]);
      relay.thaw();
      await relay.until(() => relay.open === 0);
    }));

  it("closes during a connection attempt without a reply", () =>
    withWorld({}, async ({ relay, bus }) => {
      relay.freeze();
      const one = bus({ connectTimeoutMs: 60_000 });
      await relay.until(() => relay.open === 1);
      await one.close();
      await relay.until(() => relay.open === 0);
    }));

  it("bytes that wait for a broker that does not read are bounded", () =>
    withWorld({}, async ({ relay, bus }) => {
      const one = bus({ pingIntervalMs: 60_000 });
      await one.ready(LONG_TIMEOUT);
      relay.freeze();
      const chunk = new Uint8Array(800_000);
      const most = Math.ceil((LIMITS.sendBufferBytesMax + 32 * 1024 * 1024) / chunk.length);
      let sent = 0;
      assert.throws(() => {
        for (; sent < most; sent++) one.publish("x", chunk);
      }, code("DL_ERR_BUS_LOST"));
      assert.ok(sent > 1 && sent < most, String(sent));
      assert.ok(one.status().lost >= 1);
    }));

  it("P56: disconnected as a slow consumer, it reconnects, and the gap is counted", () =>
    withWorld({ maxPending: 2_000_000 }, async ({ broker, relay, bus }) => {
      const slow = bus();
      await slow.ready(LONG_TIMEOUT);
      let heard = 0;
      slow.subscribe("flood", () => {
        heard += 1;
      });
      await slow.request("nobody", new Uint8Array(), LONG_TIMEOUT).catch(() => {});
      relay.freeze();
      const sender = await RawClient.open(broker.port);
      const payload = "x".repeat(500_000);
      for (let at = 0; at < 200 && broker.stats().slowConsumers === 0; at++) {
        sender.send(`PUB flood ${payload.length}\r\n${payload}\r\n`);
        await sender.sync();
      }
      assert.equal(broker.stats().slowConsumers, 1);
      relay.thaw();
      await until(slow, (now) => now.connects === 2 && now.connected);
      assert.ok(slow.status().lost >= 1);
      assert.equal(
        await slow.request("nobody", new Uint8Array(), LONG_TIMEOUT).catch((error) => error.code),
        "DL_ERR_UNREACHABLE",
      );
      const before = heard;
      const back = new Promise<void>((resolve) => slow.subscribe("flood", () => resolve()));
      await slow.request("nobody", new Uint8Array(), LONG_TIMEOUT).catch(() => {});
      sender.send("PUB flood 1\r\n\x01\r\n");
      await back;
      assert.equal(heard, before + 1);
      sender.close();
    }));

  it("messages in another format are dropped and counted", () =>
    withWorld({}, async ({ broker, bus }) => {
      const { said, logger } = notes();
      const one = bus({ env: createRealEnv({ logger }) });
      await one.ready(LONG_TIMEOUT);
      const got: Uint8Array[] = [];
      const done = new Promise<void>((resolve) =>
        one.subscribe("x", (message) => {
          got.push(message.payload);
          resolve();
        }),
      );
      await one.request("nobody", new Uint8Array(), LONG_TIMEOUT).catch(() => {});
      const raw = await RawClient.open(broker.port);
      raw.send("PUB x 5\r\nhello\r\nPUB x 0\r\n\r\nPUB x 3\r\n\x02ab\r\nPUB x bad..reply 2\r\n\x01z\r\n");
      await done;
      assert.deepEqual(got, [Uint8Array.of(0x7a)]);
      assert.equal(one.status().lost, 3);
      assert.equal(said.filter((line) => line.includes("malformed")).length, 3);
      raw.close();
    }));

  it("credentials: by option or in the address; wrong ones are retried, not fatal", () =>
    withWorld({ user: "u", pass: "p@ss" }, async ({ broker, relay, bus }) => {
      const { said, logger } = notes();
      const wrong = bus({ user: "u", pass: "guess", env: createRealEnv({ logger }) });
      await relay.until(() => broker.stats().authErrors >= 3);
      assert.equal(wrong.status().connects, 0);
      assert.equal(said.length, 1);
      assert.match(said[0] ?? "", /^warn the message bus refuses the credentials; retrying\. Set natsUser/);
      await wrong.close();
      await bus({ user: "u", pass: "p@ss" }).ready(LONG_TIMEOUT);
      await bus({ servers: `nats://u:p%40ss@127.0.0.1:${relay.port}` }).ready(LONG_TIMEOUT);
    }));

  it("authenticates with a token", () =>
    withWorld({ token: "t" }, async ({ relay, bus }) => {
      await bus({ token: "t" }).ready(LONG_TIMEOUT);
      await bus({ servers: `nats://t@127.0.0.1:${relay.port}` }).ready(LONG_TIMEOUT);
    }));

  it("authenticates a user without a password", () =>
    withWorld({ user: "u" }, async ({ relay, bus }) => {
      await bus({ servers: `nats://u@127.0.0.1:${relay.port}` }).ready(LONG_TIMEOUT);
    }));

  it("says why each address of a name is unreachable", async (t) => {
    const closed = await TcpRelay.start();
    await closed.close();
    const addresses = [
      { address: "127.0.0.1", family: 4 },
      { address: "::ffff:127.0.0.1", family: 6 },
    ];
    t.mock.method(dns, "lookup", (_name: string, _options: object, done: (error: null, found: object) => void) =>
      done(null, addresses),
    );
    const options = { timers: createRealEnv().timers, ...LONG_TIMEOUT, signal: t.signal, greeting: true };
    const probe = probeNatsServer(parseNatsServerAddress(`nats.test:${closed.port}`), options);
    await assert.rejects(probe, { message: /ECONNREFUSED 127\.0\.0\.1/ });
  });

  it("names the subject to which it may not publish", { skip: skipWithoutNatsServer() }, async (t) => {
    const config = join(await tempDir(), "nats.conf");
    await writeFile(config, `authorization { users: [{ user: u, password: p, permissions: { publish: ["a"] } }] }`);
    const server = await startNatsServer(["-c", config]);
    t.after(() => server.stop());
    const warned: object[] = [];
    const env = createRealEnv({ logger: { ...notes().logger, warn: (fields) => void warned.push(fields) } });
    const bus = createNatsBus({ servers: `nats://u:p@127.0.0.1:${server.port}`, env });
    t.after(() => bus.close());
    await bus.ready(LONG_TIMEOUT);
    bus.publish("denied", new Uint8Array());
    await eventually("it warns", () => warned.length > 0);
    assert.match(JSON.stringify(warned), /"subject":"denied"/);
  });

  it("tries the servers in turn", () =>
    withWorld({}, async ({ relay, bus }) => {
      const dead = await TcpRelay.start();
      const servers = [`nats://127.0.0.1:${dead.port}`, `nats://127.0.0.1:${relay.port}`];
      const [one, two] = [bus({ servers }), bus({ servers: servers.toReversed().join(", ") })];
      await Promise.all([one.ready(LONG_TIMEOUT), two.ready(LONG_TIMEOUT)]);
      await dead.close();
    }));

  it("finds a server by a name that only the system resolves, without a DNS server", () =>
    withWorld({}, async ({ relay, bus }) => {
      const questions: Buffer[] = [];
      const silent = createSocket("udp4", (question) => void questions.push(question));
      await new Promise<void>((resolve) => silent.bind(0, "127.0.0.1", resolve));
      const before = getServers();
      setServers([`127.0.0.1:${silent.address().port}`]);
      try {
        await bus({ servers: `nats://localhost:${relay.port}` }).ready(LONG_TIMEOUT);
      } finally {
        setServers(before);
        silent.close();
      }
      assert.equal(questions.length, 0);
    }));

  it("gets replies below its own prefix, if its user may subscribe to no others", {
    skip: skipWithoutNatsServer(),
  }, async () => {
    const config = join(await tempDir(), "nats.conf");
    const host = `{ publish: ["ask"], subscribe: ["_INBOX.host1.>"] }`;
    const users = `{ user: master, password: m }, { user: host1, password: h, permissions: ${host} }`;
    await writeFile(config, `authorization { users: [${users}] }`);
    const server = await startNatsServer(["-c", config]);
    const options = { servers: `127.0.0.1:${server.port}`, env: createRealEnv() };
    const master = createNatsBus({ ...options, user: "master", pass: "m" });
    const bus = createNatsBus({ ...options, user: "host1", pass: "h", inboxPrefix: "_INBOX.host1" });
    try {
      await Promise.all([master.ready(LONG_TIMEOUT), bus.ready(LONG_TIMEOUT)]);
      master.subscribe("ask", (message) => message.respond?.(message.payload));
      // The server answers in order, so the subscription is active after this.
      await master.request("ask", new Uint8Array(), LONG_TIMEOUT);
      assert.deepEqual(await bus.request("ask", Uint8Array.of(7), LONG_TIMEOUT), Uint8Array.of(7));
    } finally {
      await Promise.all([master.close(), bus.close()]);
      await server.stop();
    }
  });

  it("subscribes again after a reload has denied a subscription, and reports the lost subscription meanwhile", {
    skip: skipWithoutNatsServer(),
  }, async (t) => {
    const config = join(await tempDir(), "nats.conf");
    const allow = (subject: string): Promise<void> => {
      const user = `{ user: master, password: m, permissions: { subscribe: ["${subject}", "_INBOX.>"] } }`;
      return writeFile(config, `authorization { users: [${user}] }`);
    };
    await allow("ask");
    const server = await startNatsServer(["-c", config]);
    const bus = createNatsBus({ servers: `master:m@127.0.0.1:${server.port}`, env: createRealEnv() });
    t.after(() => bus.close().finally(() => server.stop()));
    bus.subscribe("ask", (message) => message.respond?.(message.payload));
    await bus.ready(LONG_TIMEOUT);
    await bus.request("ask", new Uint8Array(), LONG_TIMEOUT);

    await allow("other");
    process.kill(server.pid, "SIGHUP");
    await until(bus, ({ lostSubscription }) => lostSubscription === "ask");
    assert.equal(bus.status().connected, false);
    await allow("ask");
    process.kill(server.pid, "SIGHUP");
    await until(bus, ({ connected }) => connected);
    assert.deepEqual(await bus.request("ask", Uint8Array.of(7), LONG_TIMEOUT), Uint8Array.of(7));
    assert.equal(bus.status().connects, 1);
  });

  it("notices a subscription that the server refuses without naming it", {
    skip: skipWithoutNatsServer(),
  }, async (t) => {
    const config = join(await tempDir(), "nats.conf");
    await writeFile(config, "max_subscriptions: 2");
    const server = await startNatsServer(["-c", config]);
    const bus = createNatsBus({ servers: `127.0.0.1:${server.port}`, env: createRealEnv() });
    t.after(() => bus.close().finally(() => server.stop()));
    const first = bus.subscribe("first", () => {});
    bus.subscribe("ask", (message) => message.respond?.(message.payload));
    await until(bus, ({ lostSubscription }) => lostSubscription !== undefined);
    first.close();
    await until(bus, ({ connected }) => connected);
    assert.deepEqual(await bus.request("ask", Uint8Array.of(7), LONG_TIMEOUT), Uint8Array.of(7));
  });

  it("warns if one address stands for a cluster, because it cannot move", {
    skip: skipWithoutNatsServer(),
  }, async (t) => {
    const alone = await startNatsServer();
    t.after(() => alone.stop());
    const member = await startNatsServer(["--cluster_name", "c", "--cluster", "nats://127.0.0.1:-1"]);
    t.after(() => member.stop());
    const warningsWith = async (...ports: number[]): Promise<string[]> => {
      const { said, logger } = notes();
      const bus = createNatsBus({ servers: ports.map((port) => `127.0.0.1:${port}`), env: createRealEnv({ logger }) });
      await bus.ready(LONG_TIMEOUT).finally(() => bus.close());
      return said.filter((line) => line.startsWith("warn"));
    };
    assert.match((await warningsWith(member.port)).join(), /list each server in the setting nats$/);
    assert.deepEqual(await warningsWith(member.port, member.port), []);
    assert.deepEqual(await warningsWith(alone.port), []);
  });

  it("splits messages for any limit of the broker", () =>
    withWorld({ maxPayload: 1000 }, async ({ bus }) => {
      const one = bus();
      one.subscribe("echo", (message) => message.respond?.(message.payload));
      await one.ready(LONG_TIMEOUT);
      const payload = new Uint8Array(100_000).map((_, at) => at & 0xff);
      assert.equal(Buffer.compare(await one.request("echo", payload, LONG_TIMEOUT), payload), 0);
    }));

  it("obeys the limit of its account, which NATS announces after the connection is established", () =>
    withWorld({}, async ({ relay, bus }) => {
      const one = bus();
      one.subscribe("echo", (message) => message.respond?.(message.payload));
      await one.ready(LONG_TIMEOUT);
      const echo = (bytes: number) => one.request("echo", new Uint8Array(bytes), LONG_TIMEOUT);
      await echo(1);
      relay.inject('INFO {"max_payload":1000}\r\n');
      // The announcement arrives before this reply.
      await echo(1);
      assert.equal((await echo(100_000)).length, 100_000);
    }));

  it("addresses: invalid ones are rejected immediately, without showing a password", () => {
    const env = createRealEnv();
    for (const servers of ["", "http://x:1", "nats://", "nats://h:99999", "nats://u:secret@h:x", "secret@h:x", []]) {
      assert.throws(
        () => createNatsBus({ servers, env }),
        (error: unknown) => code("DL_ERR_INVALID_ADDRESS")(error) && !String(error).includes("secret"),
        String(servers),
      );
    }
    const text = (server: string): string => formatNatsHostPort(parseNatsServerAddress(server));
    assert.equal(text("h"), "h:4222");
    assert.equal(text("h:1"), "h:1");
    assert.equal(text("nats://[::1]:5"), "[::1]:5");
    assert.equal(text("tls://u:p@h.example:80"), "h.example:80");
    assert.equal(parseNatsServerAddress("tls://h").tls, true);
  });
});
