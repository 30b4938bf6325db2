/**
 * `import … from "drumline/testing"`: simulators, conformance suites and checks for tests of applications and of other
 * port implementations. The suites register tests with node:test when they are called; `checkStateMachine` needs no
 * test runner.
 */
export {
  NO_FAULTS,
  SimBroker,
  type SimBrokerOptions,
  type SimBusStats,
  type SimFaults,
} from "../shared/bus/sim-bus.js";
export { type BusSetup, busSuite } from "../shared/bus/suite.js";
export type { Env, Logger, Metrics, Random, TimerHandle, Timers } from "../shared/env/env.js";
export type { FileHandle, Files, OpenOptions } from "../shared/files/port.js";
export { SimDisk, type SimDiskOptions, type SimFault, type SimOperation } from "../shared/files/sim-files.js";
export { type FilesUnderTest, filesSuite } from "../shared/files/suite.js";
export { kitDirectories } from "./api/hostdir/kit-directories.js";
export { createMemoryLogDb, type MemoryLogDbOptions, MemoryLogStore } from "./logdb/memory-logdb.js";
export type { LogDb, LogUpdate, RecoveredReplica, Recovery, ReplicaKey } from "./logdb/port.js";
export { type LogDbUnderTest, logDbSuite } from "./logdb/suite.js";
export { type KitDisk } from "./rsm/index.js";
export { checkStateMachine, type MachineProblem } from "./rsm/machine-kit.js";
export { type AddressBook, type Hello, type Transport, type TransportHandler } from "./transport/index.js";
export { SimNetwork, type SimTransportOptions } from "./transport/sim-network.js";
export { SimTransport } from "./transport/sim-transport.js";
export { type SimKnobs, type SimNetworkOptions } from "./transport/sim-world.js";
export { transportSuite } from "./transport/suite.js";
export type { TestedTransport, TransportHarness } from "./transport/test-cluster.js";
