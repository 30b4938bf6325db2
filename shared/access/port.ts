/**
 * The connection port: everything that a client needs from the network. It lies below the call stream, so a simulator
 * that replaces it still runs the client's queue and retries, and the host's window and admission.
 *
 * `port.test.ts` is the contract that the gRPC channel and the simulated channel both pass.
 */
import type { Metadata, UntypedServiceImplementation } from "@grpc/grpc-js";
import type { ClientEnv } from "../env/plain-env.js";
import type { OpError } from "../errors.js";
import type { CallOptions, Method } from "../wire/grpc.js";

/** The client's end of a call stream. It emits "data", "end" and "error" like a call of grpc-js. */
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
  /** Resolves to undefined once connected, and otherwise to the reason. Never rejects. */
  connect(timeoutMs: number): Promise<OpError | undefined>;
  /** Rejects with an OpError. Once the request is sent, the outcome is `unknown` unless the host reports another. */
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
  /** Returns a function that reports whether a substantial amount of data was transferred since its previous call. */
  watchTraffic(): () => boolean;
  /** True if the host's process still exists, even if it is frozen: its kernel accepts a connection. Never rejects. */
  probe(timeoutMs: number): Promise<boolean>;
  /** Lets open calls finish. */
  close(): void;
  /** Closes without waiting for the host. */
  destroy(): void;
}

/** Replaces gRPC and the real clock for one process of a simulation. */
export interface ApiNetwork {
  readonly env: ClientEnv;
  open(address: string): HostChannel;
  /** Serves handlers in the format of grpc-js, by method name. Returns the function that stops serving. */
  listen(address: string, handlers: UntypedServiceImplementation): () => void;
}
