/**
 * A network within one process, for tests and the simulator. Transports of one SimNetwork reach each other by address.
 * All randomness and timers are injected, so a seed always produces the same history. All traffic passes through the
 * real codec.
 *
 * Each flush of a transport sends one batch of messages to each peer. The fault settings (`knobs`) drop, duplicate,
 * reorder and delay these batches. The same faults can occur when a real connection breaks and is reopened. Without
 * such faults, messages from one host to another stay in order.
 *
 * `block` cuts one direction between two hosts, and `partition` cuts both directions.
 */
import type { Env } from "../../../shared/env/env.js";
import type { TcpTransportOptions } from "../../transport/tcp-transport.js";
import { SIM_TRANSPORT_OPTIONS, SimTransport } from "./sim-transport.js";
import { SimWorld } from "./sim-world.js";

/** The same options as for the TCP transport. `env` may be specific to the host, for example with a skewed clock. */
export type SimTransportOptions = Omit<TcpTransportOptions, "env"> & { readonly env?: Env };

/** A simulated network that can delay, drop and block messages. */
export class SimNetwork extends SimWorld {
  /** Creates the transport of one host. */
  createTransport(options: SimTransportOptions): SimTransport {
    SIM_TRANSPORT_OPTIONS.require("createTransport", options);
    return new SimTransport(this, { env: this.env, ...options });
  }
}
