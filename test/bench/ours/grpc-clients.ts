/**
 * Clients of one shard over gRPC, in two forms. With `CallClients` each command is a call, as applications do it. With
 * `GatewayClients`, commands that arrive while calls are open are sent together in the next `ProposeBatch`, as a
 * gateway in front of many clients would do.
 */
import { HostClient, ShardClient } from "../../../shared/client/index.js";
import { isOpError } from "../../../shared/errors.js";
import type { Ended } from "../load/system.js";

/** Number of open calls: enough that one is in transit while another is applied. */
const CALLS = 4;
/** The same key as in the reads of the etcd benchmark. */
const QUERY = Buffer.from("/slots/000");

interface Waiting {
  readonly command: Uint8Array;
  readonly settle: (ended: Ended) => void;
}

export interface RemoteClients {
  put(command: Uint8Array): Promise<Ended>;
  read(): Promise<Ended>;
  close(): void;
}

export class CallClients implements RemoteClients {
  readonly #client: ShardClient;
  readonly #shardId: number;

  constructor(apiAddress: string, shardId: number) {
    this.#client = new ShardClient(async () => [apiAddress]);
    this.#shardId = shardId;
  }

  put(command: Uint8Array): Promise<Ended> {
    return endOf(this.#client.propose(this.#shardId, command));
  }

  read(): Promise<Ended> {
    return endOf(this.#client.read(this.#shardId, QUERY));
  }

  close(): void {
    this.#client.close();
  }
}

export function endOf(call: Promise<unknown>): Promise<Ended> {
  return call.then(done, missed);
}

function done(): Ended {
  return "done";
}

function missed(error: unknown): Ended {
  if (!isOpError(error) || error.code !== "DL_ERR_SYSTEM_BUSY" || error.outcome !== "rejected") return "failed";
  // By name, because the package does not export this class.
  return error.constructor.name === "BacklogError" ? "heldBack" : "busy";
}

export class GatewayClients implements RemoteClients {
  readonly #client: HostClient;
  readonly #shardId: number;
  #waiting: Waiting[] = [];
  #calls = 0;
  #scheduled = false;

  constructor(apiAddress: string, shardId: number) {
    this.#client = new HostClient(apiAddress);
    this.#shardId = shardId;
  }

  put(command: Uint8Array): Promise<Ended> {
    return new Promise((settle) => {
      this.#waiting.push({ command, settle });
      this.#schedule();
    });
  }

  read(): Promise<Ended> {
    return endOf(this.#client.read(this.#shardId, QUERY));
  }

  close(): void {
    this.#client.close();
  }

  #schedule(): void {
    if (this.#scheduled || this.#calls >= CALLS || this.#waiting.length === 0) return;
    this.#scheduled = true;
    setImmediate(() => {
      this.#scheduled = false;
      void this.#call();
    });
  }

  async #call(): Promise<void> {
    const batch = this.#waiting;
    this.#waiting = [];
    this.#calls += 1;
    const commands = batch.map(({ command }) => command);
    const ended = await endOf(this.#client.proposeBatch(this.#shardId, commands));
    this.#calls -= 1;
    for (const { settle } of batch) settle(ended);
    this.#schedule();
  }
}
