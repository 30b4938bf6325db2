/**
 * Runs the bus suite on the simulated bus (with and without signatures), on the embedded broker, and on nats-server if
 * it is installed.
 */

import { startEmbeddedBroker } from "../../deploy/cli/broker/embedded-broker.js";
import { SimBroker } from "../../nodehost/testkit/bus/sim-broker.js";
import { type BusSetup, busSuite } from "../../nodehost/testkit/bus/suite.js";
import { skipWithoutNatsServer, startNatsServer } from "../../test/kit/bus/nats-server.js";
import { TcpRelay } from "../../test/kit/bus/tcp-relay.js";
import { TestCa } from "../../test/kit/certificates.js";
import { createRealEnv } from "../env/real-env.js";
import { createNatsBus } from "./nats-bus.js";
import { withMessageSigning } from "./signed-bus.js";

const FAST = { reconnectMinMs: 10, reconnectMaxMs: 50 };

async function simulated(): Promise<BusSetup> {
  const env = createRealEnv();
  const broker = new SimBroker({ env, ...FAST });
  const nowhere = new SimBroker({ env, ...FAST });
  nowhere.down();
  return {
    createBus: (name) => broker.createBus(name),
    createStrandedBus: (name) => nowhere.createBus(name),
    stopBroker: async () => broker.down(),
    startBroker: async () => broker.up(),
    close: async () => {},
  };
}

async function signed(): Promise<BusSetup> {
  const setup = await simulated();
  const ca = new TestCa();
  const options = { mutualTls: ca.issue("host"), signatures: "require", env: createRealEnv() } as const;
  return {
    ...setup,
    createBus: (name) => withMessageSigning(setup.createBus(name), options),
    createStrandedBus: (name) => withMessageSigning(setup.createStrandedBus(name), options),
    close: async () => {
      await setup.close();
      ca.remove();
    },
  };
}

interface Runnable {
  readonly port: number;
  stop(): Promise<void>;
}

/** Buses connect to a relay, because the broker may use another port after a restart. */
async function overNats(startBroker: () => Promise<Runnable>): Promise<BusSetup> {
  let broker = await startBroker();
  const relay = await TcpRelay.start(broker.port);
  const frozen = await TcpRelay.start();
  frozen.freeze();
  const bus = (name: string, port: number) =>
    createNatsBus({ servers: `nats://127.0.0.1:${port}`, env: createRealEnv(), name, ...FAST });
  return {
    createBus: (name) => bus(name, relay.port),
    createStrandedBus: (name) => bus(name, frozen.port),
    stopBroker: async () => {
      relay.lead(undefined);
      await broker.stop();
    },
    startBroker: async () => {
      broker = await startBroker();
      relay.lead(broker.port);
    },
    close: async () => {
      await Promise.all([relay.close(), frozen.close(), broker.stop()]);
    },
  };
}

async function startEmbedded(): Promise<Runnable> {
  const broker = await startEmbeddedBroker({ port: 0 });
  return { port: broker.port, stop: () => broker.close() };
}

busSuite("simulated", simulated);
busSuite("simulated, with signatures", signed);
busSuite("NATS on the embedded broker", () => overNats(startEmbedded));
busSuite("NATS on nats-server", () => overNats(startNatsServer), skipWithoutNatsServer());
