/** The workloads of the overload benchmark. */
import assert from "node:assert/strict";
import { randomText } from "../workload/calls.js";
import type { DeployOptions, KeyspaceSettings } from "../workload/deployment.js";
import { commands, httpCommands, type OpenTarget, queries, slowUpdates } from "./targets.js";

export interface OverloadRow {
  readonly id: string;
  readonly hosts?: DeployOptions;
  /** Omitted if the row calls no objects. */
  readonly keyspace?: KeyspaceSettings;
  /** Closed-loop callers that saturate the hosts, to measure the capacity. */
  readonly callers: number;
  readonly open: OpenTarget;
  /** The time at each load that does not count. Default: the timeout of the calls. */
  readonly onsetMs?: number;
}

const withNote = (objects: number): OpenTarget =>
  commands(objects, (account) => account.depositWithNote(randomText(8_000)));

export const OVERLOAD_ROWS: readonly OverloadRow[] = [
  { id: "cheap", keyspace: { shards: 6 }, callers: 2_048, open: commands(1_000, (account) => account.deposit(0)) },
  { id: "commands", keyspace: { shards: 6 }, callers: 128, open: commands(1_000, (account) => account.deposit(5)) },
  { id: "queries", keyspace: { shards: 1 }, callers: 16, open: queries(1, (account) => account.balance(5)) },
  { id: "disk", keyspace: { shards: 6, storage: "disk" }, callers: 256, open: withNote(2_000) },
  { id: "slow-log", hosts: { logBytesPerSecond: 2e6 }, keyspace: { shards: 6 }, callers: 48, open: withNote(200) },
  { id: "slow-update", hosts: { hasCounter: true }, callers: 8, open: slowUpdates(20) },
  // The host knows nothing of the callers' timeout until calls have waited for most of its own, which is 10 s.
  {
    id: "http",
    onsetMs: 15_000,
    hosts: { hasHttp: true },
    keyspace: { shards: 6 },
    callers: 128,
    open: httpCommands(1_000, 10),
  },
];

export function findRow(id: string): OverloadRow {
  return OVERLOAD_ROWS.find((row) => row.id === id) ?? assert.fail(`there is no row ${id}`);
}
