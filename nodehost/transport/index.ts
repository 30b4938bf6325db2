/** Public API of the transport: TCP for hosts, a simulated network for tests. */
export { type HelloBuild, type HelloWithBuild, PEER_ANSWERED } from "./hello.js";
export type { AddressBook, Hello, SnapshotChunks, SnapshotHeader, Transport, TransportHandler } from "./port.js";
export { SimNetwork, type SimTransportOptions } from "./sim-network.js";
export { SimTransport } from "./sim-transport.js";
export type { SimKnobs, SimNetworkOptions } from "./sim-world.js";
export { createTcpTransport, type TcpTransportOptions } from "./tcp-transport.js";
export type { TransportTls } from "./tls-link.js";
