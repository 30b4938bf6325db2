/**
 * Client for a group of masters. It first tries the one that answered last, and the others if that one is unreachable
 * or does not lead. It repeats calls, so only idempotent ones may be added.
 */
import { Client, credentials } from "@grpc/grpc-js";
import { isOpError, OpError } from "../../../shared/errors.js";
import { CHANNEL_OPTIONS, callUnary, MASTER_SERVICE, type Method } from "../../../shared/wire/index.js";
import { allShards } from "../shard.js";

const CALL_MS = 2_000;
const CREATE_MS = 20_000;

type ReplyOf<M> = M extends Method<infer _A, unknown, never, infer Reply, false> ? Reply : never;
export type StatusReply = ReplyOf<typeof MASTER_SERVICE.status>;
export type HostRow = ReplyOf<typeof MASTER_SERVICE.listHosts>["hosts"][number];
export type ShardRow = ReplyOf<typeof MASTER_SERVICE.listShards>["shards"][number];
export type OperationRow = ReplyOf<typeof MASTER_SERVICE.listOperations>["operations"][number];

export type EventRow = ReplyOf<typeof MASTER_SERVICE.listEvents>["events"][number];

export interface ShardsRequest {
  readonly key: string;
  readonly app: string;
  readonly voters: number;
  readonly count: number;
}

export class MasterControl {
  readonly addresses: readonly string[];
  readonly #clients = new Map<string, Client>();
  #preferred: string;

  constructor(addresses: readonly string[]) {
    this.addresses = addresses;
    this.#preferred = addresses[0] ?? "";
  }

  /** Status from the view of one master. */
  status(address: string, timeoutMs = CALL_MS): Promise<StatusReply> {
    return callUnary(this.#client(address), MASTER_SERVICE.status, {}, { timeoutMs });
  }

  async hosts(): Promise<HostRow[]> {
    return (await this.#call(MASTER_SERVICE.listHosts, {})).hosts;
  }

  async shards(): Promise<ShardRow[]> {
    return (await allShards((page) => this.#call(MASTER_SERVICE.listShards, page), {})).shards;
  }

  async operations(includeFinished: boolean): Promise<OperationRow[]> {
    return (await this.#call(MASTER_SERVICE.listOperations, { includeFinished })).operations;
  }

  async events(): Promise<EventRow[]> {
    return (await this.#call(MASTER_SERVICE.listEvents, { after: 0, limit: 0 })).events;
  }

  /** Resolves to the ids. Idempotent by key. The timeout is long because shards are created one after another. */
  async createShards(wanted: ShardsRequest): Promise<number[]> {
    return (await this.#call(MASTER_SERVICE.createShard, wanted, CREATE_MS)).shardIds;
  }

  close(): void {
    for (const client of this.#clients.values()) client.close();
    this.#clients.clear();
  }

  /** Tries every master once. Rejects with the last error. */
  async #call<Request, Reply>(
    method: Method<Request, unknown, never, Reply, false>,
    request: Request,
    timeoutMs = CALL_MS,
  ): Promise<Reply> {
    const order = [this.#preferred, ...this.addresses.filter((address) => address !== this.#preferred)];
    let last: unknown = new OpError("DL_ERR_UNREACHABLE", "no masters");
    for (const address of order) {
      try {
        const reply = await callUnary(this.#client(address), method, request, { timeoutMs });
        this.#preferred = address;
        return reply;
      } catch (error) {
        if (!isOpError(error) || (error.outcome === "rejected" && !error.retryable)) throw error;
        last = error;
      }
    }
    throw last;
  }

  #client(address: string): Client {
    let client = this.#clients.get(address);
    if (client === undefined) {
      client = new Client(address, credentials.createInsecure(), CHANNEL_OPTIONS);
      this.#clients.set(address, client);
    }
    return client;
  }
}
