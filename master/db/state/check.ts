/**
 * Validates the values in commands. All masters must accept and refuse the same commands, so a limit must not change
 * without a new feature level.
 */
import type { ShardSpec } from "./types.js";

/** Higher replica ids are refused, so that one wrong report cannot exhaust the id counter. */
const REPLICA_ID_MAX = 2 ** 48;
const TEXT_MAX = 512;
const ID_TEXT_MAX = 256;
const VOTERS_MAX = 31;
const NON_VOTINGS_MAX = 64;
const WITNESSES_MAX = 3;
const RULES_MAX = 32;

/** True if the id is in the range that shard 0 accepts for replica ids. */
export function isReplicaId(id: number): boolean {
  return id >= 1 && id <= REPLICA_ID_MAX;
}

/** Cuts free text to its maximum length without splitting a surrogate pair. */
export function truncateCommandText(text: string): string {
  if (text.length <= TEXT_MAX) return text;
  const last = text.charCodeAt(TEXT_MAX - 1);
  const splitsPair = last >= 0xd800 && last <= 0xdbff;
  return text.slice(0, splitsPair ? TEXT_MAX - 1 : TEXT_MAX);
}

/** Ends a long text after a whole word. Shard 0 would cut it at any character, also inside a host id. */
export function shortenEventText(text: string): string {
  const fitting = truncateCommandText(text);
  return fitting === text ? text : `${fitting.slice(0, -1).replace(/ \S*$/, "")}…`;
}

export function hasValidIdLength(text: string): boolean {
  return text.length >= 1 && text.length <= ID_TEXT_MAX;
}

/** Returns why the spec is invalid, or undefined if it is valid. */
export function whyShardSpecIsInvalid(spec: ShardSpec): string | undefined {
  if (!hasValidIdLength(spec.app)) return "the app needs a name of 1 to 256 characters";
  if (spec.name.length > ID_TEXT_MAX) return `the name has ${spec.name.length} characters, at most ${ID_TEXT_MAX}`;
  if (spec.region.length > ID_TEXT_MAX) return "the region's name is too long";
  if (spec.voters < 1 || spec.voters > VOTERS_MAX) return `voters ${spec.voters}, expected 1 to ${VOTERS_MAX}`;
  if (spec.nonVotings > NON_VOTINGS_MAX) return `nonVotings ${spec.nonVotings}, at most ${NON_VOTINGS_MAX}`;
  if (spec.witnesses > WITNESSES_MAX) return `witnesses ${spec.witnesses}, at most ${WITNESSES_MAX}`;
  if (spec.witnesses >= spec.voters) return `${spec.witnesses} witnesses for ${spec.voters} voters, expected fewer`;
  if (spec.placement.length > RULES_MAX || spec.placement.some((rule) => rule.length > TEXT_MAX)) {
    return `${spec.placement.length} placement rules, at most ${RULES_MAX} of ${TEXT_MAX} characters each`;
  }
  return undefined;
}
