/** Public API of the transport: its ports, and their implementation over TCP. */

export { type HelloBuild, type HelloClock, type HelloWithBuild, PEER_ERROR_PREFIX } from "./hello.js";
export type { AddressBook, Hello, SnapshotChunks, SnapshotHeader, Transport, TransportHandler } from "./port.js";
export type { TransportFactory, TransportSetup } from "./tcp-transport.js";
export { createTcpTransport, type TcpTransportOptions } from "./tcp-transport.js";
export type { TransportTls } from "./tls-link.js";
