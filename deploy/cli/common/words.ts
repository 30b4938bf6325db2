/**
 * Parses the names that people use on the command line: hosts, numbers, durations. All commands use these functions, so
 * that they accept the same forms. An error message names the invalid argument, and says how to find a valid value.
 */

import type { MasterClient } from "../../../shared/client/index.js";
import { describeMismatch, invalidArgument } from "../../../shared/input/arguments.js";
import { BANDWIDTH_FORMAT_HINT, parseBandwidth } from "../../../shared/input/bandwidth.js";
import { parseDuration } from "../../../shared/text/duration.js";
import { fetchHostIdsOnMachine } from "./machines.js";

/** Parses an id that is written in digits and is at most 2^53 − 1. Throws DL_ERR_INVALID_ARGUMENT. */
export function parseIdArgument(name: string, word: string): number {
  if (/^\d+$/.test(word) && Number.isSafeInteger(Number(word))) return Number(word);
  throw invalidArgument(describeMismatch(name, word, "an id"));
}

/**
 * Parses a command-line argument as a non-negative integer of up to nine digits. `name` is for the error message.
 * Throws DL_ERR_INVALID_ARGUMENT.
 */
export function parseCountArgument(name: string, word: string): number {
  if (/^\d{1,9}$/.test(word)) return Number(word);
  throw invalidArgument(describeMismatch(name, word, "a number"));
}

/** Parses a positive duration such as "30m" into milliseconds. Throws DL_ERR_INVALID_ARGUMENT. */
export function parseDurationArgumentMs(name: string, word: string): number {
  const ms = parseDuration(word);
  if (ms !== undefined && ms > 0) return ms;
  throw invalidArgument(describeMismatch(name, word, "a duration such as 30m"));
}

/** Parses a bandwidth into bytes per second. Throws DL_ERR_INVALID_ARGUMENT. */
export function parseBandwidthArgument(name: string, word: string): number {
  const bytesPerSecond = parseBandwidth(word);
  if (bytesPerSecond !== undefined) return bytesPerSecond;
  throw invalidArgument(describeMismatch(name, word, BANDWIDTH_FORMAT_HINT));
}

/**
 * Resolves the hosts on a command line to ids. Accepts host ids, Raft addresses, and unique prefixes of ids, and adds
 * the hosts on `machine`. Rejects with DL_ERR_INVALID_ARGUMENT or DL_ERR_HOST_NOT_FOUND.
 */
export async function resolveHostArgumentsToIds(
  admin: MasterClient,
  words: readonly string[],
  machine?: string,
): Promise<string[]> {
  if (words.length === 0 && machine === undefined) {
    throw invalidArgument("host is missing: name hosts, or a machine with --machine");
  }
  const named = words.length === 0 ? [] : await admin.hostIds(words);
  const placed = machine === undefined ? [] : await fetchHostIdsOnMachine(admin, machine);
  return [...named, ...placed.filter((hostId) => !named.includes(hostId))];
}
