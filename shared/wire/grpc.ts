/**
 * The gRPC services of proto/nodehost.proto and proto/master.proto as typed method tables, with functions to serve and
 * call them. Handlers are async functions that throw OpError, and calls are promises that reject with OpError.
 *
 *   const handlers = createGrpcHandlers(NODE_HOST_SERVICE, { propose: async (request) => …, … }, onBug)
 *   server.addService(NODE_HOST_SERVICE, handlers)
 *   const reply = await callUnary(client, NODE_HOST_SERVICE.propose, { shardId: 1, command }, { timeoutMs: 5000 })
 */
import type { Client, handleServerStreamingCall, handleUnaryCall, Metadata, ServerUnaryCall } from "@grpc/grpc-js";
import { Metadata as EmptyMetadata } from "@grpc/grpc-js";
import { type MessageType, type Rpc, services } from "#gen/drumline.js";
import { OpError } from "../errors.js";
import { type CallMemoryAccount, CallMemoryBudget } from "./call-memory.js";
import { connect } from "./channel.js";
import { errorFromGrpcStatus, errorToGrpcStatus } from "./grpc-status.js";
import { decodeProtobuf } from "./safe-reader.js";

export { GRPC_CHANNEL_OPTIONS, GRPC_MESSAGE_SIZE_OPTIONS } from "./channel.js";
export {
  ERROR_TRAILER_KEY,
  errorFromGrpcStatus,
  errorFromWire,
  errorToGrpcStatus,
  errorToWire,
  errorWithOutcome,
} from "./grpc-status.js";

/**
 * Describes a gRPC method. `Sent` types are for encoding, and all their fields are optional. `Got` types are the
 * decoded form, in which all numbers and strings are present.
 */
export interface Method<RequestSent, RequestGot, ReplySent, ReplyGot, Stream extends boolean = boolean> {
  readonly path: string;
  readonly requestStream: false;
  readonly responseStream: Stream;
  readonly requestSerialize: (value: RequestSent) => Buffer;
  readonly requestDeserialize: (bytes: Buffer) => RequestGot;
  readonly responseSerialize: (value: ReplySent) => Buffer;
  readonly responseDeserialize: (bytes: Buffer) => ReplyGot;
}

type AnyRpc = Rpc<MessageType<never, unknown>, MessageType<never, unknown>, boolean>;

type Methods<Service> = {
  readonly [K in keyof Service]: Service[K] extends Rpc<
    MessageType<infer A, infer B>,
    MessageType<infer C, infer D>,
    infer Stream
  >
    ? Method<A, B, C, D, Stream>
    : never;
};

function methodsOf<Service extends Record<string, AnyRpc>>(service: Service): Methods<Service> {
  const methods = Object.entries(service).map(([name, rpc]) => [name, methodOf(rpc)]);
  return Object.fromEntries(methods);
}

function methodOf({ path, request, reply, responseStream }: AnyRpc): AnyMethod {
  return {
    path,
    requestStream: false,
    responseStream,
    requestSerialize: (value) => bufferOf(request.encode(value).finish()),
    requestDeserialize: (bytes) => decodeProtobuf(request, bytes),
    // `createGrpcHandlers` encodes answers itself in order to measure them, so a Buffer is passed through.
    responseSerialize: (value) => (Buffer.isBuffer(value) ? value : bufferOf(reply.encode(value).finish())),
    responseDeserialize: (bytes) => decodeProtobuf(reply, bytes),
  };
}

/** Returns a Buffer without copying, because an answer may be large. */
function bufferOf(bytes: Uint8Array): Buffer {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
}

// `Calls` is a stream in both directions, which calls.ts defines.
const { calls: _, ...NODE_HOST_RPCS } = services.NodeHost;

/** The methods of a host's gRPC service, each with its path and its message types. */
export const NODE_HOST_SERVICE = methodsOf(NODE_HOST_RPCS);

/** The methods of the masters' gRPC service, each with its path and its message types. */
export const MASTER_SERVICE = methodsOf(services.Master);

/** What the handler of a gRPC call gets besides the request. */
export interface GrpcHandlerContext {
  /** Aborts when the caller cancels, or when its deadline has passed. */
  readonly signal: AbortSignal;
  readonly metadata: Metadata;
  /**
   * Memory accounting of the call. Handlers must run queries with large answers through `bytes.lookUp`, which counts
   * each answer immediately. Otherwise several queries could all see the same memory as free, and together exceed the
   * limit.
   */
  readonly bytes: CallMemoryAccount;
}

type AnyMethod = Method<never, unknown, never, unknown>;

/** Handlers by method name. They return promises for unary calls, and async iterables for streams. */
export type GrpcHandlers<Service extends Record<string, AnyMethod>> = {
  readonly [K in keyof Service]: Service[K] extends Method<infer _A, infer Got, infer Sent, infer _D, infer Stream>
    ? (request: Got, context: GrpcHandlerContext) => true extends Stream ? AsyncIterable<Sent> : Promise<Sent>
    : never;
};

type AnyHandler = (request: unknown, context: GrpcHandlerContext) => Promise<unknown> | AsyncIterable<unknown>;

/**
 * Creates handlers for grpc-js. `onBug` gets every error that is neither an OpError nor a MalformedError. The remote
 * caller then gets only DL_ERR_INTERNAL. `limits` is the CallLimits of the server.
 */
export function createGrpcHandlers<Service extends Record<string, AnyMethod>>(
  service: Service,
  handlers: GrpcHandlers<Service>,
  onBug: (method: string, error: unknown) => void,
  limits?: Limits,
): Record<keyof Service & string, handleUnaryCall<unknown, unknown> | handleServerStreamingCall<unknown, unknown>> {
  const result: Record<string, handleUnaryCall<unknown, unknown> | handleServerStreamingCall<unknown, unknown>> = {};
  for (const [name, method] of Object.entries(service)) {
    const handler = handlers[name] as AnyHandler;
    const failed = (error: unknown) => {
      const failure = errorToGrpcStatus(error);
      if (!(error instanceof OpError) && failure.code === INTERNAL) onBug(name, error);
      return failure;
    };
    const onThrow = (error: unknown) => onBug(name, error);
    const parts = { failed, onThrow, encode: method.responseSerialize as MethodParts["encode"], limits };
    result[name] = method.responseStream ? serveStream(handler, parts) : serveUnary(handler, parts);
  }
  return result as Record<keyof Service & string, handleUnaryCall<unknown, unknown>>;
}

const INTERNAL = 13;

/** The part of CallLimits that looks up a call's memory account by the call's metadata. */
type Limits = { of(metadata: Metadata): CallMemoryAccount | undefined } | undefined;
type Failed = (error: unknown) => ReturnType<typeof errorToGrpcStatus>;

interface MethodParts {
  readonly failed: Failed;
  /** Receives errors that grpc-js throws while it sends an answer. If unhandled, they would crash the process. */
  readonly onThrow: (error: unknown) => void;
  readonly encode: (reply: unknown) => Buffer;
  readonly limits: Limits;
}

function serveUnary(handler: AnyHandler, parts: MethodParts): handleUnaryCall<unknown, unknown> {
  const { failed, onThrow, encode, limits } = parts;
  return (call, callback) => {
    const context = contextOf(call, limits);
    // Skip the handler if the call was already refused while its request was still arriving.
    if (context.bytes.isEnded) return;
    const answer = async (): Promise<Buffer> => {
      const reply = encode(await (handler(call.request, context) as Promise<unknown>));
      context.bytes.takeAnswer(reply.length);
      return reply;
    };
    answer()
      .then(
        (reply) => callback(null, reply),
        (error: unknown) => callback(failed(error)),
      )
      .catch(onThrow);
  };
}

function serveStream(handler: AnyHandler, parts: MethodParts): handleServerStreamingCall<unknown, unknown> {
  const { failed, encode, limits } = parts;
  return (call) => {
    const context = contextOf(call, limits);
    const { signal, bytes } = context;
    // The replies are not read with `for await`, because the loop variable would keep the last reply in memory while
    // the stream is idle.
    const sendNext = async (replies: AsyncIterator<unknown>): Promise<boolean> => {
      const next = await replies.next();
      if (next.done === true || signal.aborted) return false;
      const reply = encode(next.value);
      bytes.takeAnswer(reply.length);
      return sent(call, reply, signal).then(() => true);
    };
    const send = async () => {
      const replies = (handler(call.request, context) as AsyncIterable<unknown>)[Symbol.asyncIterator]();
      try {
        while (await sendNext(replies)) bytes.setAnswer(0);
      } finally {
        bytes.setAnswer(0);
        await replies.return?.();
      }
    };
    send().then(
      () => call.end(),
      (error: unknown) => call.emit("error", failed(error)),
    );
  };
}

/**
 * Writes a reply to a stream. Resolves when the reply has left this process, or when the caller is gone. Waiting for
 * this applies backpressure, so that outdated replies do not queue up for a slow reader.
 */
function sent(
  call: { write(reply: unknown, done: () => void): unknown },
  reply: unknown,
  signal: AbortSignal,
): Promise<void> {
  let finish = (): void => {};
  const finished = new Promise<void>((done) => {
    finish = () => {
      signal.removeEventListener("abort", finish);
      done();
    };
  });
  signal.addEventListener("abort", finish);
  // Write outside of any closure. A closure would keep the reply in memory, in addition to the copy that grpc-js makes.
  call.write(reply, finish);
  return finished;
}

/**
 * The abort reason that all calls share. Without a reason, the end of each call would create a DOMException with a
 * stack trace.
 */
const CANCELED = new OpError("DL_ERR_CANCELED", "the caller gave up, or its deadline has passed");

function contextOf(
  call: Pick<ServerUnaryCall<unknown, unknown>, "metadata" | "on" | "cancelled">,
  limits: Limits,
): GrpcHandlerContext {
  const abort = new AbortController();
  if (call.cancelled) abort.abort(CANCELED);
  call.on("cancelled", () => abort.abort(CANCELED));
  const { metadata } = call;
  return { signal: abort.signal, metadata, bytes: limits?.of(metadata) ?? new CallMemoryBudget().begin(call) };
}

/** The timeout, abort signal and metadata of an outgoing gRPC call. */
export interface CallOptions {
  readonly timeoutMs: number;
  readonly signal?: AbortSignal;
  readonly metadata?: Metadata;
}

/** Makes a call. Rejects with an OpError, whose outcome is `rejected` or `applied` only if the server says so. */
export function callUnary<Request, Reply>(
  client: Client,
  method: Method<Request, unknown, never, Reply, false>,
  request: Request,
  options: CallOptions,
): Promise<Reply> {
  if (options.signal?.aborted) return Promise.reject(new OpError("DL_ERR_ABORTED"));
  return new Promise((done, fail) => {
    const { path, requestSerialize, responseDeserialize } = method;
    const metadata = options.metadata ?? new EmptyMetadata();
    const limits = { deadline: Date.now() + options.timeoutMs };
    const cancel = (): void => {
      fail(new OpError("DL_ERR_CANCELED"));
      call.cancel();
    };
    const call = client.makeUnaryRequest(
      path,
      requestSerialize,
      responseDeserialize,
      request,
      metadata,
      limits,
      (error, reply) => {
        options.signal?.removeEventListener("abort", cancel);
        if (error !== null) fail(errorFromGrpcStatus(error));
        else if (reply === undefined) fail(new OpError("DL_ERR_MALFORMED", "empty answer", { outcome: "unknown" }));
        else done(reply);
      },
    );
    options.signal?.addEventListener("abort", cancel, { once: true });
  });
}

/**
 * Time limit for the Ping with which `connectOrGetError` finds out why a connection was refused. The Ping succeeds or
 * fails when the channel next tries to connect, and the backoff between attempts is at most 500 ms (channel.ts).
 */
const DIAGNOSIS_TIMEOUT_MS = 1_000;

/**
 * Waits for the connection, and resolves to undefined once it is established. Otherwise resolves to an error with the
 * reason, and no request has been sent. To learn the reason, this function sends a Ping, because grpc-js reports the
 * reason only to a call. The Ping is harmless if it does arrive.
 */
export async function connectOrGetError(client: Client, timeoutMs: number): Promise<OpError | undefined> {
  const state = await connect(client, timeoutMs);
  if (state === "ready") return undefined;
  if (state === "silent") return new OpError("DL_ERR_TIMEOUT", undefined, { outcome: "rejected" });
  try {
    await callUnary(client, NODE_HOST_SERVICE.ping, {}, { timeoutMs: DIAGNOSIS_TIMEOUT_MS });
    return undefined;
  } catch (error) {
    // Masters do not implement Ping, so DL_ERR_NOT_IMPLEMENTED shows that the connection works.
    return error instanceof OpError && error.code !== "DL_ERR_NOT_IMPLEMENTED" ? error : undefined;
  }
}

/** Calls a streaming method. Throws an OpError on failure. Leaving the loop cancels the call. */
export async function* callServerStreaming<Request, Reply>(
  client: Client,
  method: Method<Request, unknown, never, Reply, true>,
  request: Request,
  options: Omit<CallOptions, "timeoutMs"> = {},
): AsyncGenerator<Reply> {
  if (options.signal?.aborted) return;
  const { path, requestSerialize, responseDeserialize } = method;
  const metadata = options.metadata ?? new EmptyMetadata();
  const call = client.makeServerStreamRequest(path, requestSerialize, responseDeserialize, request, metadata);
  const cancel = () => cancelStreamQuietly(call);
  options.signal?.addEventListener("abort", cancel, { once: true });
  try {
    // By default, leaving the loop would destroy the stream with an error.
    for await (const reply of call.iterator({ destroyOnReturn: false })) yield reply as Reply;
  } catch (error) {
    if (options.signal?.aborted) return;
    throw errorFromGrpcStatus(error as Parameters<typeof errorFromGrpcStatus>[0]);
  } finally {
    options.signal?.removeEventListener("abort", cancel);
    call.on("error", () => {}); // Ignore the error that the cancellation below causes.
    cancelStreamQuietly(call);
    call.destroy();
  }
}

/**
 * Ends a stream that is no longer needed. gRPC can only cancel the stream, and tracing instrumentation records a
 * cancellation as an error. The instrumentation uses the first status that the stream emits, so this function emits OK
 * before it cancels.
 */
export function cancelStreamQuietly(call: { cancel(): void; emit?(event: "status", status: object): unknown }): void {
  call.emit?.("status", { code: 0, details: "", metadata: new EmptyMetadata() });
  call.cancel();
}
