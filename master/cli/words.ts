/**
 * Parses the names that people use on the command line: shards, hosts, numbers, durations. All commands use these
 * functions, so that they accept the same forms. An error names the wrong word and how to find a valid one.
 */
import { BANDWIDTH_FORM, parseBandwidth } from "../../shared/codec/bandwidth.js";
import { parseDuration } from "../../shared/codec/duration.js";
import { OpError } from "../../shared/errors.js";
import * as names from "../../shared/masters/index.js";
import type { AdminClient } from "./admin-client.js";
import { hostsOnMachine } from "./machines.js";

export { idOf } from "../../shared/masters/index.js";

function invalid(name: string, word: string, expected: string): never {
  throw new OpError("DL_ERR_INVALID_ARGUMENT", `${name} is ${JSON.stringify(word)}, expected ${expected}`);
}

/** A non-negative integer of up to nine digits. Throws DL_ERR_INVALID_ARGUMENT. */
export function count(name: string, word: string): number {
  return /^\d{1,9}$/.test(word) ? Number(word) : invalid(name, word, "a number");
}

/** Throws DL_ERR_INVALID_ARGUMENT. */
export function durationOf(name: string, word: string): number {
  const ms = parseDuration(word);
  return ms !== undefined && ms > 0 ? ms : invalid(name, word, "a duration such as 30m");
}

/** Bytes per second. Throws DL_ERR_INVALID_ARGUMENT. */
export function bandwidthOf(name: string, word: string): number {
  return parseBandwidth(word) ?? invalid(name, word, BANDWIDTH_FORM);
}

/** Accepts the id or the name of a shard. Rejects with DL_ERR_INVALID_ARGUMENT or DL_ERR_SHARD_NOT_FOUND. */
export function shardIdOf(admin: AdminClient, word: string): Promise<number> {
  return names.shardIdOf((method, request) => admin.call(method, request), word);
}

/**
 * Accepts host ids, Raft addresses, and unique prefixes of ids, and adds the hosts of a machine. Rejects with
 * DL_ERR_INVALID_ARGUMENT or DL_ERR_HOST_NOT_FOUND.
 */
export async function hostIdsOf(admin: AdminClient, words: readonly string[], machine?: string): Promise<string[]> {
  if (words.length === 0 && machine === undefined) {
    throw new OpError("DL_ERR_INVALID_ARGUMENT", "host is missing: name hosts, or a machine with --machine");
  }
  const named =
    words.length === 0 ? [] : await names.hostIdsOf((method, request) => admin.call(method, request), words);
  const placed = machine === undefined ? [] : await hostsOnMachine(admin, machine);
  return [...named, ...placed.filter((hostId) => !named.includes(hostId))];
}
