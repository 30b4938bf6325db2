/**
 * Parses the names that people use on the command line: hosts, numbers, durations. All commands use these functions, so
 * that they accept the same forms. An error message names the invalid argument, and says how to find a valid value.
 */

import type { MasterClient, ShardDefaults } from "../../../shared/client/index.js";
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

/** Like `parseCountArgument`, for a flag that may be absent. */
export function parseOptionalCountArgument(name: string, word: string | undefined): number | undefined {
  return word === undefined ? undefined : parseCountArgument(name, word);
}

/** Returns a copy of `options` without the properties that are undefined, such as those of absent flags. */
export function omitUndefinedProperties<T extends object>(
  options: T,
): { [Name in keyof T]?: Exclude<T[Name], undefined> } {
  return Object.fromEntries(Object.entries(options).filter(([, value]) => value !== undefined)) as never;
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

/** The flags that set a shard's numbers of voters, non-voting members and witnesses, and its placement rules. */
export interface MemberFlags {
  readonly voters?: string;
  readonly nonVoters?: string;
  readonly witnesses?: string;
  /** The placement rules. `false` comes from --no-place and means no rules; `true` means that the flag is not given. */
  readonly place?: readonly string[] | boolean;
}

/** Parses the flags for member counts and placement. Throws DL_ERR_INVALID_ARGUMENT. */
export function parseMemberFlags({ voters, nonVoters, witnesses, place }: MemberFlags): Partial<ShardDefaults> {
  return omitUndefinedProperties({
    voters: parseOptionalCountArgument("voters", voters),
    nonVoters: parseOptionalCountArgument("non-voters", nonVoters),
    witnesses: parseOptionalCountArgument("witnesses", witnesses),
    place: place === true ? undefined : place === false ? [] : place,
  });
}
