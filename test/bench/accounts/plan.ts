/** The work that every system does, and the messages between the benchmark and its client processes. */

export const ACCOUNTS = 1_000;

/**
 * `kv` appends a byte to the account's key, as a raw command. `warm` deposits on 100,000 user records, and `large` on
 * 2,000 objects of 100 kB. `find` reads a page of an index, with a query of each object.
 */
export type Operation = "write" | "read" | "http" | "kv" | "warm" | "large" | "find";

/** How a client process reaches its servers. */
export type Access =
  | { readonly kind: "drumline"; readonly home: string; readonly hosts: string[]; readonly http: string[] }
  | { readonly kind: "open"; readonly home: string; readonly directory: string }
  | { readonly kind: "sqlite"; readonly directory: string }
  | { readonly kind: "valkey" | "postgres" | "etcd"; readonly ports: number[] };

export interface LoadRequest {
  readonly type: "load";
  readonly operation: Operation;
  readonly callers: number;
  /** If set, calls start at this fixed rate instead, however slowly they are answered. */
  readonly perSecond: number | undefined;
  readonly forMs: number;
}

export type Request = LoadRequest | { readonly type: "check" };

export interface Load {
  readonly calls: number;
  /** Calls that ended with an error, and may or may not have had an effect. */
  readonly failed: number;
  readonly tookMs: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
  readonly slowestMs: number;
}

/** Deposits since the client started, and the sum of the accounts as the servers have it. */
export interface Check {
  readonly acknowledged: number;
  readonly failed: number;
  readonly sum: number;
}

/** Calls one of the accounts, which are numbered from 0. */
export type Call = (account: number) => Promise<unknown>;

/** A system as its usual Node client offers it. */
export interface Driver {
  prepare(operation: Operation): Call | Promise<Call>;
  sum(): Promise<number>;
}

export async function sumOver(balance: (account: number) => Promise<number>): Promise<number> {
  const balances = await Promise.all(Array.from({ length: ACCOUNTS }, (_, account) => balance(account)));
  return balances.reduce((sum, one) => sum + one, 0);
}
