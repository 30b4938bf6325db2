/** The workloads of the overload benchmark. */
import assert from "node:assert/strict";
import { randomText } from "../workload/calls.js";
import type { Keyspace, KeyspaceSettings } from "../workload/deployment.js";

export interface OverloadRow {
  readonly id: string;
  readonly keyspace: KeyspaceSettings;
  readonly objects: number;
  /** Closed-loop callers that saturate the hosts, to measure the capacity. */
  readonly callers: number;
  /** A command adds 1 to the balance, which shows afterwards how many commands were applied. */
  readonly call: (account: ReturnType<Keyspace["account"]>) => Promise<unknown>;
  readonly isQuery?: boolean;
}

export const OVERLOAD_ROWS: readonly OverloadRow[] = [
  { id: "cheap", keyspace: { shards: 6 }, objects: 1_000, callers: 2_048, call: (account) => account.deposit(0) },
  { id: "commands", keyspace: { shards: 6 }, objects: 1_000, callers: 128, call: (account) => account.deposit(5) },
  {
    id: "queries",
    keyspace: { shards: 1 },
    objects: 1,
    callers: 16,
    call: (account) => account.balance(5),
    isQuery: true,
  },
  {
    id: "disk",
    keyspace: { shards: 6, storage: "disk" },
    objects: 2_000,
    callers: 256,
    call: (account) => account.depositWithNote(randomText(8_000)),
  },
];

export function findRow(id: string): OverloadRow {
  return OVERLOAD_ROWS.find((row) => row.id === id) ?? assert.fail(`there is no row ${id}`);
}
