/**
 * Checks the writes of the demo: compares the recorded outcomes of the writes (the ledgers) with the values that were
 * read through every replica.
 */

import { sumOf } from "../../../shared/collections/sum.js";
import { keyForDemoValue, type ShardLedger } from "./demo-load.js";

/**
 * The values of one shard, as read through one host. For each key, `values` lists the appended values in order,
 * including duplicates.
 */
export interface ShardValuesFromHost {
  readonly address: string;
  readonly values: ReadonlyMap<string, readonly number[]>;
}

/** The result of comparing the recorded outcomes of writes with the values that were read back. */
export interface WriteCheckResult {
  /** Number of acknowledged writes that are missing. A write counts even if only one host's read lacks it. */
  readonly lost: number;
  /**
   * Number of values that were read back but are wrong: they are duplicates, were refused, were never written, or
   * belong to another key.
   */
  readonly double: number;
  /** Number of writes whose outcome was unknown, but which were applied. */
  readonly unknownApplied: number;
  /** The first findings, one line each. */
  readonly findings: readonly string[];
}

const FINDINGS_MAX = 10;

/** Compares the recorded outcomes of the demo's writes to one shard with the values that were read back. */
export function checkShardWrites(ledger: ShardLedger, reads: readonly ShardValuesFromHost[]): WriteCheckResult {
  const { shardId, outcomes } = ledger;
  const findings: string[] = [];
  const find = (value: number, what: string): void => {
    if (findings.length < FINDINGS_MAX) findings.push(`shard ${shardId}: value ${value} ${what}`);
  };
  const lost = new Set<number>();
  const double = new Set<number>();
  const unknownApplied = new Set<number>();
  for (const { address, values } of reads) {
    const seen = new Set<number>();
    for (const [key, list] of values) {
      for (const value of list) {
        const outcome = outcomes[value];
        const isWrong =
          seen.has(value) || outcome === undefined || outcome === "refused" || keyForDemoValue(value) !== key;
        seen.add(value);
        if (outcome === "unknown") unknownApplied.add(value);
        if (!isWrong) continue;
        double.add(value);
        find(value, `is wrong in ${key} (${outcome ?? "never written"}), read through ${address}`);
      }
    }
    for (const [value, outcome] of outcomes.entries()) {
      if (outcome !== "acked" || seen.has(value)) continue;
      lost.add(value);
      find(value, `was acknowledged but is missing, read through ${address}`);
    }
  }
  return { lost: lost.size, double: double.size, unknownApplied: unknownApplied.size, findings };
}

export function sumWriteCheckResults(checks: readonly WriteCheckResult[]): WriteCheckResult {
  const sum = (key: "lost" | "double" | "unknownApplied"): number => sumOf(checks, (check) => check[key]);
  return {
    lost: sum("lost"),
    double: sum("double"),
    unknownApplied: sum("unknownApplied"),
    findings: checks.flatMap((check) => check.findings).slice(0, FINDINGS_MAX),
  };
}

/** Parses the value of a key into the numbers that the writers have appended to it, for example "3,67,131,". */
export function parseAppendedValues(text: string): number[] {
  return text
    .split(",")
    .filter((part) => part !== "")
    .map(Number);
}

/**
 * Compares the state hashes of a shard's replicas, which have the format "index:hash". The result is "waiting" while the
 * replicas are not at the same index. "different" is final: replicas that differ at one index stay different.
 */
export function compareHashes(stateHashes: readonly string[]): "equal" | "different" | "waiting" {
  if (stateHashes.includes("")) return "waiting";
  const distinct = new Set(stateHashes);
  const indexes = new Set(stateHashes.map((stateHash) => stateHash.split(":")[0]));
  if (distinct.size > indexes.size) return "different";
  return indexes.size === 1 ? "equal" : "waiting";
}
