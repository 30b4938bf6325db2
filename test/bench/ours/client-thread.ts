/**
 * Runs the clients of one host in a separate thread, over gRPC, for the rows beyond saturation. Clients in the host's
 * own thread would take time from its event loop, the more the more requests they send.
 */
import { isMainThread, parentPort, Worker, workerData } from "node:worker_threads";
import { ShardClient } from "../../../shared/client/index.js";
import { Load, type Loaded } from "../load/load.js";
import type { Counts } from "../load/meter.js";
import type { Ended } from "../load/system.js";
import type { Plan, Window } from "../plan.js";
import { endOf } from "./grpc-clients.js";

export interface ClientJob {
  readonly apiAddress: string;
  /** The groups that this host leads. */
  readonly groups: readonly number[];
  readonly plan: Plan;
  readonly seed: number;
  readonly window: Window;
}

type Said = { readonly begins: boolean } | { readonly counts: Counts };

/** Calls `edge` when measuring begins and ends. Resolves when every operation has ended. */
export function runClients(job: ClientJob, edge: (begins: boolean) => void): Promise<Counts> {
  return new Promise((resolve, reject) => {
    const thread = new Worker(new URL(import.meta.url), { workerData: job });
    thread.on("message", (said: Said) => {
      if ("counts" in said) resolve(said.counts);
      else edge(said.begins);
    });
    thread.on("error", reject);
    thread.on("exit", (code) => reject(new Error(`the clients ended with ${code}`)));
  });
}

const CONNECT_MS = 30_000;
/** The timeout tells the client how long calls may wait under overload. */
const OPEN_LOOP_LIMIT = { timeoutMs: 500 };

/** Each command or batch is one call. */
class Remote implements Loaded<Ended> {
  readonly #client: ShardClient;
  readonly #address: string;
  readonly #groups: readonly number[];
  readonly #limit: typeof OPEN_LOOP_LIMIT | undefined;

  constructor({ apiAddress, groups, plan }: ClientJob) {
    this.#client = new ShardClient(async () => [apiAddress]);
    this.#address = apiAddress;
    this.#groups = groups;
    this.#limit = plan.ratePerSecond > 0 ? OPEN_LOOP_LIMIT : undefined;
  }

  /** Resolves when the connection is open. */
  async ready(): Promise<void> {
    await this.#client.host(this.#address).info({ timeoutMs: CONNECT_MS });
  }

  led(): number[] {
    return [...this.#groups];
  }

  put(groupId: number, payload: Uint8Array): Promise<Ended> {
    return endOf(this.#client.propose(groupId, payload, this.#limit));
  }

  putBatch(groupId: number, payloads: readonly Uint8Array[]): Promise<Ended> {
    return endOf(this.#client.host(this.#address).proposeBatch(groupId, payloads, this.#limit));
  }

  ended(how: Ended): Ended {
    return how;
  }

  read(): Promise<Ended> {
    throw new Error("these clients only write");
  }

  close(): void {
    this.#client.close();
  }
}

async function main(job: ClientJob): Promise<void> {
  const say = (said: Said): void => parentPort?.postMessage(said);
  const remote = new Remote(job);
  await remote.ready();
  const counts = await new Load(remote, job.plan, job.seed).run(job.window, (begins) => say({ begins }));
  remote.close();
  say({ counts });
}

if (!isMainThread) await main(workerData);
