/**
 * The simulated implementation of the connection port (shared/access/port.ts). Messages are encoded as on the wire, and
 * connections behave like TCP: they deliver in order, hold their data during a partition, and are reset when a process
 * exits. A frozen process completes no handshake and reads nothing, but its kernel still accepts connections.
 */
import { Duplex } from "node:stream";
import { Metadata, type ServiceError, status, type UntypedServiceImplementation } from "@grpc/grpc-js";
import type { ApiNetwork, HostChannel } from "../../../shared/access/index.js";
import { type Env, pause, type Timers } from "../../../shared/env/env.js";
import { OpError } from "../../../shared/errors.js";
import type { CallOptions } from "../../../shared/wire/grpc.js";
import {
  CALLS_STREAM_METHOD,
  errorFromGrpcStatus,
  type Method,
  NODE_HOST_SERVICE,
} from "../../../shared/wire/index.js";

const RETRANSMIT_MS = 200;
/** The keepalive of gRPC closes a connection that has been partitioned for this long. */
const KEEPALIVE_MS = 20_000;
/** Less data does not count as traffic, as in the gRPC channel. */
const TRAFFIC_BYTES_MIN = 1024;

const METHOD_NAMES: ReadonlyMap<string, string> = new Map(
  Object.entries({ ...NODE_HOST_SERVICE, calls: CALLS_STREAM_METHOD }).map(([name, { path }]) => [path, name]),
);

export interface ApiProcess {
  /** The address of the machine, by which partitions know the process. */
  readonly address: string;
  readonly env: Env;
  /** Delivers an event: immediately, after a freeze, or never if the process is dead. */
  enter(call: () => void): void;
}

export interface ApiLinks {
  /** Outlives every process. */
  readonly env: Env;
  reaches(from: string, to: string): boolean;
  /** The one-way delay of the next message. */
  delayMs(from: string, to: string): number;
}

interface Server {
  readonly process: ApiProcess;
  readonly handlers: UntypedServiceImplementation;
}

type AnyMethod = Omit<Method<never, unknown, never, unknown>, "requestStream"> & { readonly requestStream: boolean };
type ClientCall = Duplex & { cancel(): void };
type Handler = (call: Duplex, reply?: (error: unknown, reply: unknown) => void) => void;

export class SimApi {
  readonly links: ApiLinks;
  readonly timers: Timers;
  readonly servers = new Map<string, Server>();
  readonly sockets = new Set<Socket>();
  /** The number of timers that have fired for clients and their connections. */
  events = 0;

  constructor(links: ApiLinks) {
    this.links = links;
    this.timers = this.#counted(links.env.timers);
  }

  networkOf(process: ApiProcess): ApiNetwork {
    return {
      env: { ...process.env, timers: this.#counted(process.env.timers) },
      open: (address) => new SimChannel(this, process, address),
      listen: (address, handlers) => {
        const server = { process, handlers };
        this.servers.set(address, server);
        return () => {
          if (this.servers.get(address) === server) this.servers.delete(address);
          for (const socket of this.sockets) if (socket.server === server) socket.reset();
        };
      },
    };
  }

  /** The process on this machine has exited. */
  crash(machine: string): void {
    for (const [address, { process }] of this.servers) if (process.address === machine) this.servers.delete(address);
    this.resetConnections(machine);
  }

  /** Resets all connections of a machine, as a proxy does when it restarts. */
  resetConnections(machine: string): void {
    for (const socket of this.sockets) {
      if (socket.client.address === machine || socket.server.process.address === machine) socket.reset();
    }
  }

  /** TCP needs both directions, for the acknowledgements. */
  areConnected(a: ApiProcess, b: ApiProcess): boolean {
    return this.links.reaches(a.address, b.address) && this.links.reaches(b.address, a.address);
  }

  #counted(timers: Timers): Timers {
    const counting = (call: () => void) => (): void => {
      this.events += 1;
      call();
    };
    return {
      after: (delayMs, call) => timers.after(delayMs, counting(call)),
      every: (intervalMs, call) => timers.every(intervalMs, counting(call)),
      soon: (call) => timers.soon(counting(call)),
    };
  }
}

/** One direction of a connection. */
class Pipe {
  bytes = 0;
  readonly #api: SimApi;
  readonly #from: ApiProcess;
  readonly #to: ApiProcess;
  readonly #onTimeout: () => void;
  readonly #frames: { readonly dueMs: number; readonly bytes: number; readonly deliver: () => void }[] = [];
  #isPumping = false;

  constructor(api: SimApi, from: ApiProcess, to: ApiProcess, onTimeout: () => void) {
    this.#api = api;
    this.#from = from;
    this.#to = to;
    this.#onTimeout = onTimeout;
  }

  send(deliver: () => void, bytes = 0): void {
    // The sender's clock includes the CPU time that it has just used.
    const dueMs = this.#from.env.now() + this.#api.links.delayMs(this.#from.address, this.#to.address);
    this.#frames.push({ dueMs, bytes, deliver });
    if (!this.#isPumping) this.#pump();
  }

  #pump(): void {
    const { links, timers } = this.#api;
    const [first] = this.#frames;
    this.#isPumping = first !== undefined;
    if (first === undefined) return;
    const waitMs = first.dueMs - links.env.now();
    if (waitMs > 0) timers.after(waitMs, () => this.#pump());
    else if (this.#api.areConnected(this.#from, this.#to)) this.#to.enter(() => this.#deliverDue());
    else if (-waitMs < KEEPALIVE_MS) timers.after(RETRANSMIT_MS, () => this.#pump());
    else this.#onTimeout();
  }

  #deliverDue(): void {
    const nowMs = this.#api.links.env.now();
    for (let frame = this.#frames[0]; frame !== undefined && frame.dueMs <= nowMs; frame = this.#frames[0]) {
      this.#frames.shift();
      this.bytes += frame.bytes;
      frame.deliver();
    }
    this.#pump();
  }
}

class Socket {
  readonly client: ApiProcess;
  readonly server: Server;
  /** As far as the client knows. */
  state: "connecting" | "open" | "closed" = "connecting";
  /** Resolves when `state` is no longer "connecting". */
  readonly handshake: Promise<void>;
  readonly #api: SimApi;
  readonly #up: Pipe;
  readonly #down: Pipe;
  readonly #clientCalls = new Set<Duplex>();
  readonly #serverCalls = new Set<Duplex>();
  #endHandshake = (): void => {};
  #isClosing = false;

  constructor(api: SimApi, client: ApiProcess, server: Server) {
    this.#api = api;
    this.client = client;
    this.server = server;
    this.#up = new Pipe(api, client, server.process, () => this.destroy());
    this.#down = new Pipe(api, server.process, client, () => this.destroy());
    this.handshake = new Promise((resolve) => {
      this.#endHandshake = resolve;
    });
    api.sockets.add(this);
    const accept = (): void => {
      if (this.state === "connecting") this.state = "open";
      this.#endHandshake();
    };
    this.#up.send(() => this.#down.send(accept));
  }

  get receivedBytes(): number {
    return this.#down.bytes;
  }

  /** Each side still receives what the other side has already sent. */
  reset(): void {
    if (!this.#api.sockets.delete(this)) return;
    this.#down.send(() => this.#closeClientSide());
    this.#up.send(() => this.#closeServerSide());
  }

  destroy(): void {
    this.#api.sockets.delete(this);
    this.client.enter(() => this.#closeClientSide());
    this.server.process.enter(() => this.#closeServerSide());
  }

  closeWhenIdle(): void {
    this.#isClosing = true;
    if (this.#clientCalls.size === 0) this.reset();
  }

  open(method: AnyMethod, metadata: Metadata): ClientCall {
    const near: Duplex = this.#endOf(this.#up, () => far, method.requestSerialize, method.requestDeserialize);
    const far: Duplex = this.#endOf(this.#down, () => near, method.responseSerialize, method.responseDeserialize);
    const forget = (): void => {
      if (this.#clientCalls.delete(near)) this.#send(this.#up, () => this.#cancelOnServer(far));
      if (this.#isClosing) this.closeWhenIdle();
    };
    this.#clientCalls.add(near.once("end", forget).once("close", forget));
    // The delay lets the client read the replies that came before the error.
    const fail = (error: object): void => void this.client.env.timers.soon(() => near.destroy(errorOf(error)));
    far.on("error", (error) => this.#send(this.#down, () => fail(error)));
    this.#send(this.#up, () => this.#serve(method, Object.assign(far, { metadata: metadata.clone() })));
    return Object.assign(near, { cancel: () => void near.destroy(errorOf({ code: status.CANCELLED })) });
  }

  #serve({ path, requestStream }: AnyMethod, call: Duplex): void {
    const handler = this.server.handlers[METHOD_NAMES.get(path) ?? ""] as unknown as Handler | undefined;
    const reply = (error: unknown, value: unknown): void => void (error ? call.emit("error", error) : call.end(value));
    this.#serverCalls.add(call);
    if (handler === undefined) call.emit("error", { code: status.UNIMPLEMENTED });
    else if (requestStream) handler(call);
    else call.once("data", (request) => handler(Object.assign(call, { request }), reply));
  }

  #endOf(pipe: Pipe, peer: () => Duplex, encode: (value: never) => Buffer, decode: (bytes: Buffer) => unknown): Duplex {
    return new Duplex({
      objectMode: true,
      read() {},
      write: (message, _encoding, done) => {
        const bytes = Buffer.from(encode(message as never));
        this.#send(pipe, () => peer().push(decode(bytes)), bytes.length);
        done();
      },
      final: (done) => {
        this.#send(pipe, () => peer().push(null));
        done();
      },
    });
  }

  #send(pipe: Pipe, deliver: () => void, bytes = 0): void {
    if (this.#api.sockets.has(this)) pipe.send(deliver, bytes);
  }

  #closeClientSide(): void {
    this.state = "closed";
    this.#endHandshake();
    for (const call of this.#clientCalls) call.destroy(errorOf(DROPPED));
  }

  #closeServerSide(): void {
    for (const call of this.#serverCalls) this.#cancelOnServer(call);
  }

  #cancelOnServer(call: Duplex): void {
    if (this.#serverCalls.delete(call)) Object.assign(call, { cancelled: true }).emit("cancelled");
  }
}

const DROPPED = { code: status.UNAVAILABLE, details: "Connection dropped" } as const;

function errorOf(grpcStatus: object): Error {
  return Object.assign(new Error(), { details: "" }, grpcStatus);
}

class SimChannel implements HostChannel {
  readonly #api: SimApi;
  readonly #process: ApiProcess;
  readonly #address: string;
  #socket: Socket | undefined;
  #isClosed = false;

  constructor(api: SimApi, process: ApiProcess, address: string) {
    this.#api = api;
    this.#process = process;
    this.#address = address;
  }

  get isConnected(): boolean {
    return !this.#isClosed && this.#socket?.state === "open";
  }

  preconnect(): void {
    this.#dial();
  }

  async connect(timeoutMs: number): Promise<OpError | undefined> {
    const socket = this.#dial();
    const done = new AbortController();
    await Promise.race([socket?.handshake, pause(this.#process.env.timers, timeoutMs, done.signal)]);
    done.abort();
    if (socket?.state === "connecting") return new OpError("DL_ERR_TIMEOUT", undefined, { outcome: "rejected" });
    return this.isConnected ? undefined : new OpError("DL_ERR_UNREACHABLE", "connection refused");
  }

  call<Request, Reply>(
    method: Method<Request, unknown, never, Reply, false>,
    request: Request,
    { timeoutMs, signal, metadata }: CallOptions,
  ): Promise<Reply> {
    if (signal?.aborted === true) return Promise.reject(new OpError("DL_ERR_ABORTED"));
    return new Promise((resolve, reject) => {
      const call = this.#open(method, metadata);
      const expire = (): void => void call.destroy(errorOf({ code: status.DEADLINE_EXCEEDED }));
      const deadline = this.#process.env.timers.after(timeoutMs, expire);
      const cancel = (): void => {
        reject(new OpError("DL_ERR_CANCELED"));
        call.cancel();
      };
      signal?.addEventListener("abort", cancel);
      call.on("data", resolve).on("error", (error: ServiceError) => reject(errorFromGrpcStatus(error)));
      call.end(request).once("close", () => {
        deadline.cancel();
        signal?.removeEventListener("abort", cancel);
      });
    });
  }

  async *stream<Request, Reply>(
    method: Method<Request, unknown, never, Reply, true>,
    request: Request,
    { signal, metadata }: Omit<CallOptions, "timeoutMs">,
  ): AsyncGenerator<Reply> {
    if (signal?.aborted) return;
    const call = this.#open(method, metadata);
    signal?.addEventListener("abort", call.cancel);
    try {
      yield* call.end(request);
    } catch (error) {
      if (!signal?.aborted) throw errorFromGrpcStatus(error as ServiceError);
    } finally {
      signal?.removeEventListener("abort", call.cancel);
    }
  }

  openCalls(metadata: Metadata): ClientCall {
    return this.#open(CALLS_STREAM_METHOD, metadata);
  }

  watchTraffic(): () => boolean {
    let seen = this.#socket?.receivedBytes ?? 0;
    return () => {
      const before = seen;
      seen = this.#socket?.receivedBytes ?? 0;
      return seen - before >= TRAFFIC_BYTES_MIN;
    };
  }

  async probe(): Promise<boolean> {
    const server = this.#api.servers.get(this.#address);
    return this.isConnected && server !== undefined && this.#api.areConnected(this.#process, server.process);
  }

  close(): void {
    this.#isClosed = true;
    this.#socket?.closeWhenIdle();
  }

  destroy(): void {
    this.#isClosed = true;
    this.#socket?.destroy();
  }

  /** Undefined if the connection is refused. */
  #dial(): Socket | undefined {
    if (this.#isClosed) return undefined;
    if (this.#socket !== undefined && this.#socket.state !== "closed") return this.#socket;
    const server = this.#api.servers.get(this.#address);
    this.#socket = server && new Socket(this.#api, this.#process, server);
    return this.#socket;
  }

  #open(method: AnyMethod, metadata = new Metadata()): ClientCall {
    const call = this.#dial()?.open(method, metadata);
    if (call !== undefined) return call;
    return Object.assign(new Duplex({ objectMode: true }).destroy(errorOf(DROPPED)), { cancel() {} });
  }
}
