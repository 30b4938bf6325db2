/**
 * `import … from "drumline/testing"`: simulators, conformance suites and checks. Use them to test an application, or
 * your own implementation of an interface such as `LogDb`, `Transport` or `Files`. The suites register tests with
 * node:test when they are called; `checkStateMachine` needs no test runner.
 */

export type { Env, Logger, Metrics, Random, TimerHandle, Timers } from "../shared/env/env.js";
export type { FileHandle, Files, OpenOptions } from "../shared/files/port.js";
export type { LogDb, LogUpdate, RecoveredReplica, Recovery, ReplicaKey } from "./logdb/port.js";
export type { KitDisk } from "./rsm/index.js";
export {
  NO_FAULTS,
  SimBroker,
  type SimBrokerOptions,
  type SimBusStats,
  type SimFaults,
} from "./testkit/bus/sim-broker.js";
export { type BusSetup, busSuite } from "./testkit/bus/suite.js";
export { SimDisk, type SimDiskOptions, type SimFault, type SimOperation } from "./testkit/files/sim-disk.js";
export { type FilesUnderTest, filesSuite } from "./testkit/files/suite.js";
export { kitDirectories } from "./testkit/kit-directories.js";
export { createMemoryLogDb, type MemoryLogDbOptions, MemoryLogStore } from "./testkit/logdb/memory-logdb.js";
export { type LogDbUnderTest, logDbSuite } from "./testkit/logdb/suite.js";
export { checkStateMachine, type MachineProblem } from "./testkit/machine-kit.js";
export { SimNetwork, type SimTransportOptions } from "./testkit/transport/sim-network.js";
export { SimTransport } from "./testkit/transport/sim-transport.js";
export type { SimKnobs, SimNetworkOptions } from "./testkit/transport/sim-world.js";
export { transportSuite } from "./testkit/transport/suite.js";
export type { TestedTransport, TransportHarness } from "./testkit/transport/test-cluster.js";
export type { AddressBook, Hello, Transport, TransportHandler } from "./transport/index.js";
