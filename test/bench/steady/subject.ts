/** What the benchmark needs of a system that keeps user records on three servers. */
import { Deadline } from "../../../deploy/cli/local/deadline.js";
import type { Defer } from "../accounts/servers.js";

/** In the order in which it runs. The host that fails does not return, and a new one takes its place in the repair. */
export const WORK = ["snapshot", "backup", "split", "rolling", "failover", "repair"] as const;
export type Work = (typeof WORK)[number];

/** The measurement begins again. */
export type Begin = () => Promise<void>;

export interface Subject {
  /** Resolves when a majority has flushed the record. */
  create(numbers: readonly number[]): Promise<void>;
  deposit(number: number): Promise<unknown>;
  balance(number: number): Promise<number>;
  /** After a restart, the first host may lead all shards, which makes larger batches and a higher throughput. */
  spreadLeaders?(): Promise<void>;
  /** The servers that hold data. */
  pids(): number[];
  /** The kinds of work that it has. */
  readonly work: Partial<Record<Work, (begin: Begin) => Promise<void>>>;
  /** Kills all servers that hold data. Returns the function that starts them, and resolves when all data answers. */
  kill(): Promise<() => Promise<void>>;
}

export interface Place {
  readonly directory: string;
  readonly objects: number;
  readonly defer: Defer;
}

export const LONG_TIMEOUT = { timeoutMs: 1_200_000 };

/** About 160 bytes when encoded. */
export function recordOf(number: number) {
  return {
    balance: 0,
    name: `Customer ${number}`,
    email: `customer${number}@example.com`,
    plan: "free",
    tags: ["eu", "shop"],
    address: { city: "Rotterdam", zip: `${30_000 + (number % 60_000)}` },
    since: 1_750_000_000_000 + number,
  };
}

/** Polls rarely, because the servers share the cores. */
export async function until(holds: () => Promise<boolean>): Promise<void> {
  const limit = new Deadline(LONG_TIMEOUT.timeoutMs, new AbortController().signal);
  await limit.until("the end of the work", () => holds().catch(() => false), { everyMs: 250 });
}
