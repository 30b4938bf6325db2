/**
 * Calls the masters' gRPC API. Every master accepts every call and forwards it to the leader. A call that had no effect
 * is retried within its timeout, because an election takes a moment. Masters that are unreachable or refuse the caller
 * are skipped.
 *
 * Invariant: all calls are reads or idempotent, so that it is always safe to try another master.
 */
import type { Client } from "@grpc/grpc-js";
import { type Access, type DeploymentPin, GrpcClient } from "../../access/index.js";
import { sleep } from "../../env/plain-env.js";
import { isOpError, OpError } from "../../errors.js";
import { callServerStreaming, callUnary, connectOrGetError, type Method } from "../../wire/index.js";

const PAUSE_MS = 200;
/** The time limit for connecting to a master. The last master in the list gets `LAST_CONNECT_MS` instead. */
const CONNECT_MS = 1_000;
const LAST_CONNECT_MS = 3_000;

/** The timeout and the abort signal of one call to the masters. The timeout covers all its retries. */
export interface MasterCallOptions {
  readonly timeoutMs: number;
  readonly signal?: AbortSignal | undefined;
}

/** Sends gRPC calls to the masters, and tries one master after the other until one answers. */
export class MasterCallSender {
  readonly addresses: readonly string[];
  readonly #clients: readonly { readonly address: string; readonly client: Client }[];
  #isClosed = false;

  /** `addresses` lists the host:port of each master's gRPC API, in the order in which the masters are tried. */
  constructor(addresses: readonly string[], access: Access, pin?: DeploymentPin) {
    this.addresses = addresses;
    this.#clients = addresses.map((address) => ({ address, client: new GrpcClient(address, access, pin) }));
  }

  async call<Sent, ReplyGot>(
    method: Method<Sent, unknown, never, ReplyGot, false>,
    request: Sent,
    options: MasterCallOptions,
  ): Promise<ReplyGot> {
    return await this.#atAnyMaster(options, (client, timeoutMs) =>
      callUnary(client, method, request, { ...signalOf(options), timeoutMs }),
    );
  }

  /**
   * Calls a server-streaming method. Until the first reply arrives, the call is retried like a unary call, for up to
   * `timeoutMs`.
   */
  async *stream<Sent, ReplyGot>(
    method: Method<Sent, unknown, never, ReplyGot, true>,
    request: Sent,
    timeoutMs: number,
    signal?: AbortSignal,
  ): AsyncGenerator<ReplyGot> {
    const { replies, first } = await this.#atAnyMaster({ timeoutMs }, async (client) => {
      const begun = callServerStreaming(client, method, request, signalOf({ timeoutMs, signal }));
      return { replies: begun, first: await begun.next() };
    });
    try {
      if (first.done !== true) yield first.value;
      yield* replies;
    } finally {
      await replies.return(undefined);
    }
  }

  async #atAnyMaster<T>(
    options: MasterCallOptions,
    attempt: (client: Client, timeoutMs: number) => Promise<T>,
  ): Promise<T> {
    const endMs = performance.now() + options.timeoutMs;
    for (;;) {
      if (this.#isClosed) throw new OpError("DL_ERR_CLOSED", "the client is closed", { outcome: "rejected" });
      const failures = new Failures(this.addresses);
      for (const [i, { address, client }] of this.#clients.entries()) {
        try {
          const leftMs = Math.max(1, endMs - performance.now());
          const problem = await connectOrGetError(
            client,
            Math.min(leftMs, i === this.#clients.length - 1 ? LAST_CONNECT_MS : CONNECT_MS),
          );
          if (problem !== undefined)
            throw problem.code === "DL_ERR_TIMEOUT" ? new OpError("DL_ERR_UNREACHABLE") : problem;
          const timeoutMs = Math.max(1, endMs - performance.now());
          return await attempt(client, timeoutMs);
        } catch (error) {
          failures.add(address, error);
        }
      }
      // Retry only if a master has answered with a transient error, for example that there is no leader yet. If no
      // master is reachable, waiting does not help.
      if (failures.busy === undefined || performance.now() + PAUSE_MS >= endMs) throw failures.last;
      await sleep(PAUSE_MS);
    }
  }

  close(): void {
    this.#isClosed = true;
    for (const { client } of this.#clients) client.close();
  }
}

function signalOf({ signal }: MasterCallOptions): { readonly signal?: AbortSignal } {
  return signal === undefined ? {} : { signal };
}

/** Collects the errors from one pass over all masters, and chooses the error to report. */
class Failures {
  readonly #addresses: readonly string[];
  busy: OpError | undefined;
  /**
   * The first refusal of this caller. The remaining masters are still tried after it, because a master with a wrong
   * `tlsCa`, or of another deployment, refuses callers that the other masters accept.
   */
  #denied: OpError | undefined;
  #unreachable: OpError | undefined;

  constructor(addresses: readonly string[]) {
    this.#addresses = addresses;
  }

  get last(): OpError {
    return (
      this.busy ??
      this.#denied ??
      this.#unreachable ??
      new OpError("DL_ERR_UNREACHABLE", "no address of a master was given")
    );
  }

  /** Records the error of one master. Throws the error if the other masters would return it too. */
  add(address: string, error: unknown): void {
    if (!isOpError(error)) throw error;
    if (error.code === "DL_ERR_UNREACHABLE") this.#unreachable ??= this.#noMaster(address, error);
    else if (error.code === "DL_ERR_TLS") this.#unreachable = error;
    else if (error.code === "DL_ERR_PERMISSION_DENIED" || error.code === "DL_ERR_DEPLOYMENT_MISMATCH")
      this.#denied ??= error;
    else if (error.code === "DL_ERR_NOT_LEADER" || (error.outcome === "rejected" && error.retryable)) this.busy = error;
    else throw error;
  }

  #noMaster(address: string, { message, reason }: OpError): OpError {
    const where = this.#addresses.length > 1 ? `no master at ${this.#addresses.join(", ")}` : `no master at ${address}`;
    const why = reason === "maybeTls" ? `; ${message}` : "";
    return new OpError("DL_ERR_UNREACHABLE", `${where}${why}`);
  }
}
