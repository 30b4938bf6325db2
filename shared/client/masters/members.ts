/** Encodes the member counts and placement rules in requests that create shards or set the defaults for new shards. */

/** The fields of a request that give the desired members and the placement of a shard. */
export const MEMBER_AND_PLACEMENT_FIELDS = ["voters", "nonVotings", "witnesses", "placement"] as const;

/** The defaults of new shards until an operator sets others. */
export const INITIAL_SHARD_DEFAULTS = { voters: 3, nonVotings: 0, witnesses: 0, placement: [] } as const;

interface GivenMembers {
  readonly voters?: number | undefined;
  readonly nonVoters?: number | undefined;
  readonly witnesses?: number | undefined;
  readonly place?: readonly string[] | undefined;
}

/**
 * Converts the member counts and placement rules to the fields of a request.
 *
 * In the result, `fields` names the fields that the caller has given. `defaulted` names the omitted fields, for which
 * the masters use their own defaults. They ignore the values that are sent for those.
 */
export function membersAndPlacementToWire({
  voters,
  nonVoters: nonVotings,
  witnesses,
  place: placement,
}: GivenMembers) {
  const given = { voters, nonVotings, witnesses, placement };
  return {
    voters: voters ?? INITIAL_SHARD_DEFAULTS.voters,
    nonVotings: nonVotings ?? INITIAL_SHARD_DEFAULTS.nonVotings,
    witnesses: witnesses ?? INITIAL_SHARD_DEFAULTS.witnesses,
    placement: [...(placement ?? INITIAL_SHARD_DEFAULTS.placement)],
    fields: MEMBER_AND_PLACEMENT_FIELDS.filter((field) => given[field] !== undefined),
    defaulted: MEMBER_AND_PLACEMENT_FIELDS.filter((field) => given[field] === undefined),
  };
}
