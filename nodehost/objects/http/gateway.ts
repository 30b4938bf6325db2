/**
 * Objects over HTTP with JSON, and watches as server-sent events. Any host answers for all keyspaces: it checks the
 * caller as its gRPC API does, and calls the object's host in the caller's name.
 *
 * Invariant: a caller gains no rights. The calls show this host's certificate, so each one names its caller, and none
 * is an operation on a whole shard.
 */
import { createHash } from "node:crypto";
import { once } from "node:events";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import { Guard, type HttpServer, isOwnName, listen } from "../../../shared/access/index.js";
import { slotOf } from "../../../shared/codec/slots.js";
import type { Env } from "../../../shared/env/env.js";
import { errorText, isOpError } from "../../../shared/errors.js";
import { LIMITS } from "../../../shared/limits.js";
import type { NodeHost } from "../../index.js";
import { CallIds } from "../client/call-ids.js";
import { HostPeers } from "../client/host-peers.js";
import { invalid, isRefusal } from "../define.js";
import { returnedBy } from "../handle.js";
import { envOf } from "../host.js";
import { valueToJson } from "../json.js";
import type { CallId, ObjectAnswer, ObjectCall } from "../port.js";
import { decodeWatchAnswer, encodeWatchQuery } from "../watch-codec.js";
import { failureOf, HttpError, readCall } from "./request.js";

/** Address and time limit of the HTTP server that `serveObjects` starts. */
export interface ServeObjectsOptions {
  /** `host:port` to listen on; port 0 = any free port. */
  readonly address: string;
  /** Time limit of a call, in milliseconds. Default 10,000. */
  readonly timeoutMs?: number;
}

/** Interval of keepalives on an event stream, because proxies close idle connections. */
const KEEPALIVE_MS = 15_000;
/** Maximum number of concurrent calls, including those still being read. Bounds the memory of their bodies. */
const CALLS_MAX = 1_024;
const HEADERS = { "cache-control": "no-store", "x-content-type-options": "nosniff" };

/**
 * Serves the objects of the host's deployment over HTTP, or over HTTPS with the host's certificate and roles. Close it
 * before the host. Rejects with DL_ERR_ADDRESS_IN_USE or DL_ERR_INVALID_ADDRESS.
 */
export async function serveObjects(host: NodeHost, options: ServeObjectsOptions): Promise<HttpServer> {
  const { mutualTls, tokenFile } = host.options;
  const guard = mutualTls === undefined ? undefined : new Guard({ mutualTls, tokenFile, env: envOf(host) });
  const gateway = new Gateway(host, guard, options);
  const server = guard?.httpsServer() ?? createServer();
  server.on("request", (request, response) => void gateway.answer(request, response));
  server.once("close", () => gateway.close());
  try {
    return await listen(server, options.address);
  } catch (error) {
    gateway.close();
    throw error;
  }
}

class Gateway {
  readonly #host: NodeHost;
  readonly #env: Env;
  readonly #guard: Guard | undefined;
  readonly #names: readonly string[];
  readonly #timeoutMs: number;
  readonly #peers: HostPeers;
  readonly #ids: CallIds;
  #calls = 0;

  constructor(host: NodeHost, guard: Guard | undefined, { address, timeoutMs = 10_000 }: ServeObjectsOptions) {
    this.#host = host;
    this.#env = envOf(host);
    this.#guard = guard;
    this.#names = [address, host.apiAddress];
    this.#timeoutMs = timeoutMs;
    this.#peers = new HostPeers(host);
    this.#ids = new CallIds(() => host.time());
  }

  async answer(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const isWatch = request.method === "GET" && request.headers.accept?.includes("text/event-stream") === true;
    if (!isWatch) this.#calls += 1;
    try {
      if (this.#calls > CALLS_MAX) throw new HttpError(429, `${CALLS_MAX} requests are open`, "DL_ERR_SYSTEM_BUSY");
      this.#checkOrigin(request);
      const caller = this.#guard?.admit(request, response, "data").name;
      const { keyspace, ...message } = await readCall(request);
      const shardId = await (await this.#peers.connection()).slots.within(keyspace, slotOf(message.key));
      const call = { ...message, shardId, caller, needsSchema: true };
      if (isWatch) await this.#watch(call, request, response);
      else send(response, 200, valueToJson(returnedBy(await this.#call(call, request)) ?? null));
    } catch (error) {
      if (response.destroyed) return;
      if (!isOpError(error) && !isRefusal(error))
        this.#env.logger.error({ error: errorText(error) }, "an HTTP call failed");
      const { status, json } = failureOf(error);
      // The rest of a body is discarded, because many clients read no answer before they have sent it.
      request.resume();
      if (response.headersSent) response.end(`event: failure\ndata: ${json}\n\n`);
      else send(response, status, json);
    } finally {
      if (!isWatch) this.#calls -= 1;
    }
  }

  close(): void {
    this.#peers.close();
    this.#guard?.close();
  }

  #checkOrigin({ headers: { origin, host = "" } }: IncomingMessage): void {
    if (origin !== undefined && origin.replace(/^https?:\/\//, "") !== host) {
      throw new HttpError(403, `Origin is ${origin}, expected none or that of ${host}: foreign pages may not call`);
    }
    // With TLS the browser has checked the host name against the certificate, which prevents DNS rebinding.
    if (this.#guard !== undefined || isOwnName(host, this.#names)) return;
    throw new HttpError(421, `Host is ${host}, expected an address, a name without dots, or the name of this host`);
  }

  /** A GET has no call id, so it cannot run a command. */
  async #call(call: ObjectCall, { method, headers }: IncomingMessage): Promise<ObjectAnswer> {
    const limit = { timeoutMs: this.#timeoutMs };
    const key = headers["idempotency-key"];
    if (method === "GET") return await this.#peers.call(call, limit);
    if (key !== undefined) return await this.#peers.call({ ...call, id: this.#idOf(call, String(key)) }, limit);
    const id = this.#ids.begin(this.#timeoutMs);
    try {
      return await this.#peers.call({ ...call, id }, limit);
    } finally {
      this.#ids.end(id);
    }
  }

  /**
   * Derives the call id from an Idempotency-Key, so that every host recognizes a retry. The id includes the caller, so
   * that no caller gets another one's answer.
   */
  #idOf({ caller, type, key, name }: ObjectCall, idempotencyKey: string): CallId {
    if (idempotencyKey === "") throw invalid("Idempotency-Key is empty, expected a new UUID for each command");
    const client = createHash("sha256")
      .update(JSON.stringify([caller, type, key, name, idempotencyKey]))
      .digest("base64url");
    // Add the timeout, so that a retry that starts just before the key expires still finds the stored answer.
    const latestMs =
      this.#host.time() + LIMITS.objectCallLatestMs + Math.min(this.#timeoutMs, LIMITS.objectCallLatestMs / 2);
    return { client, number: 1, latestMs, confirmed: 0 };
  }

  async #watch(call: ObjectCall, request: IncomingMessage, response: ServerResponse): Promise<void> {
    const { shards } = await this.#peers.connection();
    if (request.socket.destroyed) return;
    const left = new AbortController();
    const { signal } = left;
    response.once("close", () => left.abort());
    const keepalive = this.#env.timers.every(KEEPALIVE_MS, () => {
      if (response.headersSent && !response.writableNeedDrain) response.write(":\n\n");
    });
    try {
      // The first value is a linearizable read, so a reader that connects again needs no Last-Event-ID.
      const values = shards.watch(call.shardId, encodeWatchQuery(call), { signal, timeoutMs: this.#timeoutMs });
      for await (const { value, index } of values) {
        const json = valueToJson(returnedBy(decodeWatchAnswer(value, index)) ?? null);
        if (!response.headersSent) response.writeHead(200, { ...HEADERS, "content-type": "text/event-stream" });
        if (!response.write(`id: ${index}\ndata: ${json}\n\n`)) await once(response, "drain", { signal });
      }
    } finally {
      keepalive.cancel();
    }
  }
}

function send(response: ServerResponse, status: number, json: string): void {
  if (status === 405) response.setHeader("allow", "GET, POST");
  response.writeHead(status, { ...HEADERS, "content-type": "application/json" }).end(`${json}\n`);
}
