/** The flags for the limits of a shard or keyspace. */
import type { Command } from "commander";
import type { LimitOptions } from "../../../shared/client/index.js";
import { describeMismatch, invalidArgument } from "../../../shared/input/arguments.js";
import { SHARD_ACCESS_MODES, type ShardAccess } from "../../../shared/types/shard-limits.js";

export interface LimitFlags {
  readonly maxBytes?: string;
  readonly maxCallsPerSecond?: string;
  readonly access?: string;
}

export function withLimitFlags(command: Command): Command {
  return command
    .option("--max-bytes <size>", "reject writes that add data at this size, such as 500MB; or unlimited")
    .option("--max-calls-per-second <number>", "reject reads and writes above this rate; or unlimited")
    .option("--access <mode>", "read-write, read-only or none; see docs/operate/tenant-limits.md");
}

export function parseLimitFlags({ maxBytes, maxCallsPerSecond, access }: LimitFlags): LimitOptions {
  return {
    ...(maxBytes !== undefined && { maxBytes }),
    ...(maxCallsPerSecond !== undefined && { maxCallsPerSecond: parseRate(maxCallsPerSecond) }),
    ...(access !== undefined && { access: parseAccess(access) }),
  };
}

function parseRate(word: string): number | "unlimited" {
  if (word === "unlimited") return word;
  if (/^[1-9]\d{0,8}$/.test(word)) return Number(word);
  throw invalidArgument(describeMismatch("--max-calls-per-second", word, "a whole number from 1, or unlimited"));
}

function parseAccess(word: string): ShardAccess {
  const access = SHARD_ACCESS_MODES.find((mode) => mode === word);
  if (access !== undefined) return access;
  throw invalidArgument(describeMismatch("--access", word, "read-write, read-only or none"));
}
