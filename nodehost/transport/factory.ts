/** How a host creates its transport. */
import type { HostId } from "../../shared/types/ids.js";
import type { Transport } from "./port.js";
import type { TcpTransportOptions } from "./tcp-transport.js";

/** Creates the network of a host. */
export type TransportFactory = (setup: TransportSetup) => Transport;

/** Information about the host for its transport. */
export interface TransportSetup extends Omit<TcpTransportOptions, "limits"> {
  readonly hostId: HostId;
}
