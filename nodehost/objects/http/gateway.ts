/**
 * Objects over HTTP with JSON, and watches as server-sent events. Any host answers for all keyspaces: it checks the
 * caller as its gRPC API does, and calls the object's host in the caller's name.
 *
 * Invariant: a caller gains no permissions. The gateway makes its calls with this host's certificate. So each call
 * names its caller, and no call is an operation that bypasses `authorize`.
 */

import { once } from "node:events";
import type { IncomingMessage, Server, ServerResponse } from "node:http";
import { type AuthorizedRequest, bindHttpServer, Guard, type HttpServer } from "../../../shared/access/index.js";
import { CallIds } from "../../../shared/client/objects/call-ids.js";
import { deriveIdempotentClientIds } from "../../../shared/client/objects/idempotency-key.js";
import { Route } from "../../../shared/client/objects/route.js";
import type { SlotMap } from "../../../shared/client/shards/slot-map.js";
import { hashKeyToSlot } from "../../../shared/codec/slots.js";
import type { Env } from "../../../shared/env/env.js";
import { createServer } from "../../../shared/env/http.js";
import { errorText, hasErrorCode, isOpError } from "../../../shared/errors.js";
import { NUMBER, OptionTable, STRING, STRINGS } from "../../../shared/input/option-table.js";
import { isRefusal } from "../../../shared/objects/define.js";
import { unwrapAnswer } from "../../../shared/objects/handle.js";
import { answerToJson } from "../../../shared/objects/json.js";
import {
  ANONYMOUS_CALLER,
  type ObjectAnswer,
  type ObjectCall,
  ON_BEHALF_TYPE_PREFIX,
} from "../../../shared/objects/port.js";
import { decodeWatchAnswer, encodeWatchQuery } from "../../../shared/objects/watch-codec.js";
import type { ShardId } from "../../../shared/types/ids.js";
import { checkHostMayListen } from "../../api/options/host-exposure.js";
import { hostEnvOrDefault } from "../host-objects.js";
import { HostObjectClient } from "../ports/host-object-client.js";
import type { ObjectHost } from "../ports/object-host.js";
import { HttpCallLimiter } from "./call-limiter.js";
import { CallerTimeoutEstimator } from "./caller-timeout-estimator.js";
import { runFindAsJson, type ServerSentEvent, streamFollowedRowsAsEvents } from "./data-requests.js";
import { failureOf, HttpError, type HttpErrorResponse, RETRY_AFTER_SECONDS } from "./failure.js";
import { answerPreflight, OriginPolicy } from "./origin-policy.js";
import { type HttpCall, parseRequestTarget, readHttpCall } from "./request.js";
import { WaitingConnections } from "./waiting-connections.js";

const OPTIONS = new OptionTable<ServeObjectsOptions>({
  address: STRING,
  timeoutMs: NUMBER,
  hosts: STRINGS,
  origins: STRINGS,
});

/** Address, timeout and allowed origins of the HTTP server that `serveObjects` starts. */
export interface ServeObjectsOptions {
  /** `host:port` to listen on; port 0 = any free port. Beyond loopback, the host needs `mutualTls` or `insecure`. */
  readonly address: string;
  /** Timeout of a call, in milliseconds. Default 10,000. */
  readonly timeoutMs?: number;
  /**
   * Further host names that are accepted in the `Host` header of a request, such as the public name of a proxy.
   * With `hosts` or `origins`, anonymous callers reach only types that have `authorize`.
   */
  readonly hosts?: readonly string[] | undefined;
  /**
   * Origins whose web pages may call objects, such as `https://shop.example`. Their host names are accepted as if they
   * were listed in `hosts`.
   */
  readonly origins?: readonly string[] | undefined;
}

/** Interval of keepalives on an event stream, because proxies close idle connections. */
const KEEPALIVE_MS = 15_000;
/**
 * How long an idle connection stays open. A proxy keeps idle connections for up to ten minutes, and this time must be
 * longer. Otherwise the proxy may send a request just as its connection closes, and answer it with 502.
 */
const IDLE_MS = 620_000;
/** A request that has not arrived completely in this time gets 408. */
const REQUEST_MS = 60_000;
const WARNING_CHARS_MAX = 200;
const WAITING_MAX = { connections: 4_096, bytes: 64 * 1024 * 1024 };
/**
 * Unread answers up to this size do not count against `WAITING_MAX.bytes`. `WAITING_MAX.connections` already bounds
 * their memory.
 */
const SMALL_BYTES = 4_096;
/** The sender of an anonymous request to a public port. It reaches only types that have `authorize`. */
const STRANGER = { caller: ANONYMOUS_CALLER, mark: ON_BEHALF_TYPE_PREFIX } as const;
const HEADERS = Object.entries({
  "content-type": "application/json",
  "cache-control": "no-store",
  "x-content-type-options": "nosniff",
}).flat();

/** See `serveObjects` in nodehost/objects-on-demand.ts. */
export async function serveObjects(host: ObjectHost, options: ServeObjectsOptions): Promise<HttpServer> {
  OPTIONS.require("serveObjects", options);
  const gateway = new Gateway(host, options);
  try {
    await checkHostMayListen(host.options, [options.address]);
    return await bindHttpServer(gateway.createServer(), options.address);
  } catch (error) {
    gateway.close();
    throw error;
  }
}

/** One request with its answer. */
interface Exchange {
  readonly request: IncomingMessage;
  readonly response: ServerResponse;
  /**
   * Set only for an event stream. It aborts when the client disconnects, or with an error when the client loses its
   * role.
   */
  readonly watch: AbortController | undefined;
}

class Gateway {
  readonly #host: ObjectHost;
  readonly #env: Env;
  readonly #policy: OriginPolicy;
  readonly #guard: Guard | undefined;
  readonly #timeoutMs: number;
  readonly #peers: HostObjectClient;
  readonly #ids: CallIds;
  readonly #waiting: WaitingConnections;
  readonly #open: HttpCallLimiter;
  readonly #hangUps: CallerTimeoutEstimator;

  constructor(host: ObjectHost, options: ServeObjectsOptions) {
    const { mutualTls, tokenFile } = host.options;
    this.#host = host;
    this.#env = hostEnvOrDefault(host);
    this.#policy = new OriginPolicy(options, [options.address, host.apiAddress]);
    this.#guard = mutualTls === undefined ? undefined : new Guard({ mutualTls, tokenFile, env: this.#env });
    this.#timeoutMs = options.timeoutMs ?? 10_000;
    this.#peers = new HostObjectClient(host);
    this.#ids = new CallIds(() => host.time());
    this.#waiting = new WaitingConnections(this.#env, WAITING_MAX);
    this.#open = new HttpCallLimiter(host.slicer.calls.meter);
    this.#hangUps = new CallerTimeoutEstimator(this.#env.now, host.slicer.calls.meter, this.#timeoutMs);
  }

  createServer(): Server {
    const server: Server = this.#guard?.httpsServer() ?? createServer();
    server.keepAliveTimeout = IDLE_MS;
    server.requestTimeout = REQUEST_MS;
    server.on(this.#guard === undefined ? "connection" : "secureConnection", (socket) =>
      // Lift the listener limit, because each pipelined request may listen for the end of the connection.
      this.#waiting.add(socket.setMaxListeners(0)),
    );
    server.on("connection", () => this.#host.slicer.calls.onAccepted());
    server.on("request", (request, response) => {
      const isWatch = request.method !== "POST" && /text\/event-stream/i.test(request.headers.accept ?? "");
      void this.#answer({ request, response, watch: isWatch ? new AbortController() : undefined });
    });
    return server.once("close", () => this.close());
  }

  close(): void {
    this.#peers.close();
    this.#guard?.close();
  }

  async #answer(exchange: Exchange): Promise<void> {
    const { request, response, watch } = exchange;
    const { socket } = request;
    let admission: AuthorizedRequest | undefined;
    let call: HttpCall | undefined;
    try {
      const target = parseRequestTarget(request);
      this.#policy.check(request, target.host, response);
      if (answerPreflight(request, response)) return;
      admission = this.#guard?.admit(request, "data", (error) => {
        if (watch !== undefined && call !== undefined) watch.abort(error);
        else socket.destroy();
      });
      call = await readHttpCall(request, target, (bytes) => this.#waiting.hold(socket, bytes));
      await this.#serve(call, admission?.caller.name, exchange);
    } catch (error) {
      if (socket.destroyed || response.writableEnded) return;
      if (!isOpError(error) && !isRefusal(error))
        this.#env.logger.error({ error: errorText(error) }, "an HTTP call failed");
      // Read and discard the rest of the body, because many clients read the answer only after sending the whole body.
      request.resume();
      const failure = failureOf(error);
      if (response.headersSent || (watch !== undefined && failure.isTransient)) sendFailure(response, failure.json);
      else this.#send(exchange, failure);
    } finally {
      admission?.end();
    }
  }

  async #serve(read: HttpCall, caller: string | undefined, exchange: Exchange): Promise<void> {
    const { keyspace, ignored, action, type, key, name, args } = read;
    const { request, response, watch } = exchange;
    const { socket } = request;
    if (ignored.length > 0) {
      const names = ignored.map(encodeURIComponent).join(", ").slice(0, WARNING_CHARS_MAX);
      addWarning(response, `parameters of the URL without effect: ${names}`);
    }
    const endRequest = watch === undefined ? this.#open.addRequest(args.length) : undefined;
    let endCall: (() => void) | undefined;
    this.#waiting.beginCall(socket);
    try {
      const { shards, slots } = await this.#peers.connection();
      const shardId = await this.#shardOf(slots, keyspace, key);
      const isStranger = caller === undefined && this.#policy.isPublic;
      const routeOf = (timeoutMs: number): Route =>
        new Route(
          shards.of(keyspace),
          timeoutMs,
          isStranger ? STRANGER : action === undefined ? { caller, needsSchema: true } : { caller },
        );
      const call = { shardId, type, key, name, args, id: undefined, caller, needsSchema: true };
      if (watch === undefined) endCall = this.#addCall(call);
      if (action !== undefined) await this.#serveData(read, { route: routeOf(this.#timeoutMs), slots, call }, exchange);
      else if (watch !== undefined)
        await this.#stream({ request, response, watch }, answersOf(routeOf(this.#timeoutMs), call, watch.signal));
      else {
        const answer = await this.#hangUps.call(shardId, socket, ({ timeoutMs, signal }) =>
          this.#call(routeOf(timeoutMs), call, request, signal),
        );
        this.#send(exchange, { status: 200, json: answerToJson(unwrapAnswer(answer) ?? null) });
      }
    } finally {
      endCall?.();
      endRequest?.();
      this.#waiting.endCall(socket);
    }
  }

  #addCall(call: Pick<ObjectCall, "shardId" | "type" | "key">): () => void {
    try {
      return this.#open.addCall(call);
    } catch (error) {
      // The limit on open calls can keep a shard's backlog below the timeout, so that the shard itself rejects nothing.
      this.#hangUps.onRejected(call.shardId);
      throw error;
    }
  }

  async #shardOf(slots: SlotMap, keyspace: string, key: string): Promise<ShardId> {
    try {
      return await slots.within(keyspace, hashKeyToSlot(key), this.#timeoutMs);
    } catch (error) {
      const isUnknown = hasErrorCode(error, "DL_ERR_KEYSPACE_NOT_FOUND");
      if (!isUnknown || slots.isComplete || this.#host.options.master === undefined) throw error;
      const what = `${JSON.stringify(keyspace)}, as far as this host knows: no master has answered it since its start`;
      throw new HttpError(503, what, { code: error.code });
    }
  }

  /** Sends the call to its shard. A command needs a call id. Only a POST gets an id, so a GET cannot run a command. */
  #call(route: Route, call: ObjectCall, request: IncomingMessage, signal?: AbortSignal): Promise<ObjectAnswer> {
    if (request.method !== "POST") return route.call(call, signal);
    const keys = "idempotency-key" in request.headers ? request.headersDistinct["idempotency-key"] : undefined;
    return route.command(this.#ids, call.shardId, call, {
      signal,
      names: keys && deriveIdempotentClientIds(call, keys),
    });
  }

  async #serveData(
    { keyspace, action }: HttpCall,
    { route, slots, call }: { route: Route; slots: SlotMap; call: ObjectCall },
    exchange: Exchange,
  ): Promise<void> {
    const { request, response, watch } = exchange;
    if ((watch !== undefined) !== (action === "follow")) {
      throw new HttpError(
        406,
        action === "find" ? "find answers with JSON" : "follow needs a GET with Accept: text/event-stream",
      );
    }
    if (watch === undefined) {
      const shardIds = await slots.allWithin(keyspace, this.#timeoutMs);
      const successors = slots.successorsWithin(this.#timeoutMs);
      const json = await runFindAsJson(route, { shardIds, successors, timeoutMs: this.#timeoutMs }, call);
      this.#send(exchange, { status: 200, json });
      return;
    }
    const onTail = (): void => {
      sendHeaders(response);
      if (request.method !== "HEAD") return;
      response.end();
      watch.abort();
    };
    const shardId = () => (slots.isRetired(call.shardId) ? slots.locate(call.shardId, call.key) : call.shardId);
    const lastId = request.headersDistinct["last-event-id"]?.[0];
    await this.#stream(
      { request, response, watch },
      streamFollowedRowsAsEvents(route, call, {
        lastId,
        onTail,
        shardId,
        isAccepted: () => response.headersSent,
        signal: watch.signal,
      }),
    );
  }

  async #stream(
    { request, response, watch }: Exchange & { watch: AbortController },
    events: AsyncIterable<ServerSentEvent>,
  ): Promise<void> {
    const { socket } = request;
    if (socket.destroyed) return;
    const { signal } = watch;
    const leave = (): void => watch.abort();
    // Listen on the socket, because a pipelined response that waits behind another response gets no event when the
    // connection closes.
    socket.once("close", leave);
    const keepalive = this.#env.timers.every(KEEPALIVE_MS, () => sendKeepalive(response));
    try {
      for await (const event of events) {
        if (signal.aborted) break;
        const { length } = event.json ?? "";
        this.#waiting.hold(socket, length);
        await sendEvent(response, event, signal).finally(() => this.#waiting.hold(socket, -length));
        if (request.method === "HEAD") break;
      }
    } catch (error) {
      if (!signal.aborted) throw error;
    } finally {
      keepalive.cancel();
      socket.off("close", leave);
    }
    signal.throwIfAborted();
    // Answer an empty stream with 204, the only status that ends an EventSource without an error.
    if (!response.headersSent) response.writeHead(204, { "cache-control": "no-store" });
    response.end();
  }

  #send(
    { request: { socket }, response }: Exchange,
    { status, headers, json }: Pick<HttpErrorResponse, "status" | "json"> & Partial<HttpErrorResponse>,
  ): void {
    const body = `${json}\n`;
    const bytes = Buffer.byteLength(body);
    for (const [name, value] of Object.entries(headers ?? {})) response.setHeader(name, String(value));
    response.writeHead(status, [...HEADERS, "content-length", `${bytes}`]).end(body);
    if (bytes <= SMALL_BYTES) return;
    response.once("finish", () => this.#waiting.hold(socket, -bytes));
    this.#waiting.hold(socket, bytes);
  }
}

async function* answersOf(route: Route, call: ObjectCall, signal: AbortSignal): AsyncGenerator<ServerSentEvent> {
  // The first value comes from a linearizable read, so it is always current. A reader that connects again therefore
  // needs no Last-Event-ID.
  for await (const { value, index } of route.watch(call.shardId, encodeWatchQuery(call), signal)) {
    if (!signal.aborted) yield { index, json: answerToJson(unwrapAnswer(decodeWatchAnswer(value, index)) ?? null) };
  }
}

const EVENT_HEADERS = {
  // Without the charset, Python's requests reads Latin-1.
  "content-type": "text/event-stream; charset=utf-8",
  // Compressing middleware and nginx would hold events back until a buffer is full.
  "cache-control": "no-store, no-transform",
  "x-accel-buffering": "no",
  "x-content-type-options": "nosniff",
};

/**
 * Writes one server-sent event, and resolves when the socket has accepted it. So if a reader stops reading, at most one
 * event waits for it here. Meanwhile the watch keeps only its newest answer. `json` must be a single line.
 */
async function sendEvent(
  response: ServerResponse,
  { name, index, json }: ServerSentEvent,
  signal: AbortSignal,
): Promise<void> {
  if (!response.headersSent) response.writeHead(200, EVENT_HEADERS);
  const type = name === undefined ? "" : `event: ${name}\n`;
  const data = json === undefined ? "" : `data: ${json}\n`;
  if (!response.write(`${type}id: ${index}\n${data}\n`)) await once(response, "drain", { signal });
}

/**
 * Adds a warning header. The text is percent-encoded, because an index name may contain characters that are not allowed
 * in a header.
 */
function addWarning(response: ServerResponse, text: string): void {
  response.appendHeader("drumline-warning", text.toWellFormed().replace(/[^ -~]+/g, encodeURIComponent));
}

/**
 * Sends the response headers, which tell the reader that its event stream is accepted, although there is no event yet.
 */
function sendHeaders(response: ServerResponse): void {
  if (!response.headersSent) response.writeHead(200, EVENT_HEADERS).flushHeaders();
}

function sendKeepalive(response: ServerResponse): void {
  if (response.headersSent && !response.writableNeedDrain) response.write(":\n\n");
}

/**
 * Sends the error as the last event of the stream, after which an EventSource reconnects. The status is 200 despite the
 * error, because an EventSource never reconnects after any other status. If the response's write buffer is full, the
 * connection is closed without this event.
 */
function sendFailure(response: ServerResponse, json: string): void {
  if (!response.headersSent) response.writeHead(200, EVENT_HEADERS);
  if (response.writableNeedDrain) response.destroy();
  else response.end(`retry: ${RETRY_AFTER_SECONDS * 1_000}\nevent: failure\ndata: ${json}\n\n`);
}
