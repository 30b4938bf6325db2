/**
 * The interface through which a client uses the network. A simulator replaces the implementation.
 *
 * A call stream is the gRPC stream that carries many calls to one host. This interface only moves that stream's
 * messages; the stream's logic is outside the part that is replaced. So a simulation still runs the client's real
 * queue and retries, and the host's real flow control and admission control.
 *
 * The gRPC channel and the simulated channel both pass the contract tests in `port.test.ts`.
 */
import type { Metadata, UntypedServiceImplementation } from "@grpc/grpc-js";
import type { ClientEnv } from "../env/plain-env.js";
import type { OpError } from "../errors.js";
import type { CallOptions, Method } from "../wire/grpc.js";

/**
 * The client's end of a call stream, the bidirectional gRPC stream that carries many calls to one host. It emits
 * "data", "end" and "error" like a call of grpc-js.
 */
export type CallsDuplex = Pick<NodeJS.ReadableStream, "on"> & {
  write(message: object): void;
  end(): void;
  cancel(): void;
};

/** A connection to the API of one host. It connects when first needed, and again after a failure. */
export interface HostChannel {
  readonly isConnected: boolean;
  /** Starts connecting in the background. */
  preconnect(): void;
  /** Resolves to undefined once connected, or to the error that prevented the connection. Never rejects. */
  connect(timeoutMs: number): Promise<OpError | undefined>;
  /**
   * Makes a unary call. Rejects with an OpError. Once the request is sent, the error's outcome is `unknown` unless the
   * host reports a different outcome.
   */
  call<Request, Reply>(
    method: Method<Request, unknown, never, Reply, false>,
    request: Request,
    options: CallOptions,
  ): Promise<Reply>;
  /** Calls a method with many replies. Aborting the signal or leaving the loop cancels the call without an error. */
  stream<Request, Reply>(
    method: Method<Request, unknown, never, Reply, true>,
    request: Request,
    options: Omit<CallOptions, "timeoutMs">,
  ): AsyncGenerator<Reply>;
  openCalls(metadata: Metadata): CallsDuplex;
  /**
   * Returns a function for polling the connection, to tell a slow link from a dead one. Each call of that function
   * reports whether data was transferred since the previous call. Small amounts, such as pings, do not count.
   */
  watchTraffic(): () => boolean;
  /** True if the host's process still exists, even if it is frozen: its kernel accepts a connection. Never rejects. */
  probe(timeoutMs: number): Promise<boolean>;
  /** Closes the channel, but lets open calls finish. */
  close(): void;
  /** Closes without waiting for the host. */
  destroy(): void;
}

/** Replaces gRPC and the real clock for one process of a simulation. */
export interface ApiNetwork {
  readonly env: ClientEnv;
  open(address: string): HostChannel;
  /**
   * Starts serving `handlers`, which maps method names to handlers in the format of grpc-js. Returns the function that
   * stops serving.
   */
  listen(address: string, handlers: UntypedServiceImplementation): () => void;
}
