/** Flags that many commands share. */

import type { LimitOptions, ShardDefaults } from "../../../shared/client/index.js";
import { describeMismatch, invalidArgument } from "../../../shared/input/arguments.js";
import { omitUndefined } from "../../../shared/input/omit-undefined.js";
import { SHARD_ACCESS_MODES, type ShardAccess } from "../../../shared/types/shard-limits.js";
import { count, type Flag, type Flags, list, parsed, text, toggle, toggleOrText } from "./flag.js";
import { notWith, type Rule } from "./rules.js";

/** The masters record the reason in their history. `MasterClient` adds the author (who ran the command). */
export const REASON: Flag<string> = {
  ...text("<text>", "reason, which is recorded and shown to other operators"),
  parse: (_, found = "") => String(found),
};
export const YES = toggle("confirm the change");
export const API = text("<host:port>", "address of the host to ask, instead of the masters");
export const CHANGE_LOG = toggleOrText(
  "[size]",
  "enable the change feed, with a log of this size per shard (initially 4MiB); off disables it",
);

/** The flags of an admin request, which are also its options in `MasterClient`. */
export const PLANNED = { reason: REASON, dryRun: toggle("only show the effect") };
export type PlannedFlags = Flags<typeof PLANNED>;

/** The flags of an admin request that the masters may refuse as unsafe. */
export const REFUSABLE = {
  reason: REASON,
  dryRun: toggle(
    'only show the effect; exits with 0 even if the command would be refused, which --json shows as "refused"',
  ),
};

/** The flags of an irreversible command. */
export const CONFIRMED = { dryRun: toggle("only show the effect (the default without --yes)"), yes: YES };

/** The flags of a command that creates shards. `until` completes the help text "wait until …". */
export function waitFlags(until: string) {
  return {
    wait: toggle(`wait until ${until} (the default in a terminal)`),
    noWait: toggle("return as soon as the masters have recorded the request (the default in scripts)"),
  };
}

/** The flags for the members and placement of new shards. They have no defaults, because the masters fill those in. */
export function memberFlags(...rules: Rule[]) {
  const placeHelp = "placement rules, such as vary=zone or leader=zone=a; see docs/operate/placement.md";
  return {
    voters: count("voters per shard (default: 3, or the value set by `shard defaults`)", ...rules),
    nonVoters: count("non-voting replicas per shard", ...rules),
    witnesses: count("witnesses per shard, which vote but hold no data", ...rules),
    place: list("<rule...>", placeHelp, ...rules, notWith("no-place")),
    noPlace: toggle("no placement rules", ...rules),
  };
}

export const NEW_PLACEMENT = {
  place: list("<rule...>", "new placement rules, which replace the existing ones", notWith("no-place")),
  noPlace: toggle("remove the placement rules"),
};

export function memberOptionsOf(flags: Flags<ReturnType<typeof memberFlags>>): Partial<ShardDefaults> {
  const { voters, nonVoters, witnesses, place, noPlace } = flags;
  return omitUndefined({ voters, nonVoters, witnesses, place: noPlace ? [] : place });
}

/** The flags for the limits of a shard or keyspace. */
export const LIMIT_FLAGS = {
  maxBytes: text("<size>", "reject writes that add data at this size, such as 500MB; or unlimited"),
  maxCallsPerSecond: parsed(parseRate, "<number>", "reject reads and writes above this rate; or unlimited"),
  access: parsed(parseAccess, "<mode>", "read-write, read-only or none; see docs/operate/tenants.md"),
};

export function limitOptionsOf({ maxBytes, maxCallsPerSecond, access }: Flags<typeof LIMIT_FLAGS>): LimitOptions {
  return omitUndefined({ maxBytes, maxCallsPerSecond, access });
}

function parseRate(name: string, word: string): number | "unlimited" {
  if (word === "unlimited") return word;
  if (/^[1-9]\d{0,8}$/.test(word)) return Number(word);
  throw invalidArgument(describeMismatch(`--${name}`, word, "a whole number from 1, or unlimited"));
}

function parseAccess(name: string, word: string): ShardAccess {
  const access = SHARD_ACCESS_MODES.find((mode) => mode === word);
  if (access !== undefined) return access;
  throw invalidArgument(describeMismatch(`--${name}`, word, "read-write, read-only or none"));
}
