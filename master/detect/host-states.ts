/**
 * A table of the properties of each host state, for the rules that treat several states alike. A new state does not
 * compile until every column has a value. master/plan/facts/eligibility.ts decides in which states a host may lead shards.
 */
import type { HostState } from "./types.js";

/** The properties of one host state. `HOST_STATE_TRAITS` has them for each state. */
export interface HostStateTraits {
  /**
   * The host runs its replicas as usual. Serving states differ only in whether the host may get new replicas and
   * leaders.
   */
  readonly isServing: boolean;
  /**
   * A host in this state does not delay balancing or automatic splits, even if it has members. Either its replicas take
   * part in their shards, or an operator keeps the host out of use on purpose.
   */
  readonly allowsBalancing: boolean;
  /** The state normally ends within seconds, so a placement waits for the host instead of giving up. */
  readonly isTransient: boolean;
  /**
   * The host cannot take a replica now, but may come back with its data. If too few hosts are up, a new shard may still
   * be given a voter on this host.
   */
  readonly mayReturn: boolean;
  /** The metric `hosts_away` counts the host. */
  readonly countsAsAway: boolean;
  /** Entering or leaving the state is recorded in the event log. */
  readonly raisesEvent: boolean;
}

const [Y, _] = [true, false];

type Row = readonly [boolean, boolean, boolean, boolean, boolean, boolean];

function traits([isServing, allowsBalancing, isTransient, mayReturn, countsAsAway, raisesEvent]: Row): HostStateTraits {
  return { isServing, allowsBalancing, isTransient, mayReturn, countsAsAway, raisesEvent };
}

// biome-ignore format: the columns are aligned
export const HOST_STATE_TRAITS: Readonly<Record<HostState, HostStateTraits>> = {
  //                    serving  balancing  transient  may return  away  event
  Up:           traits([Y,       Y,         _,         _,          _,    _]),
  Restarted:    traits([Y,       _,         Y,         Y,          _,    _]),
  Suspect:      traits([Y,       _,         Y,         Y,          _,    _]),
  Unknown:      traits([_,       _,         Y,         Y,          _,    _]),
  Disconnected: traits([_,       _,         _,         Y,          Y,    Y]),
  Down:         traits([_,       _,         _,         Y,          Y,    Y]),
  Wiped:        traits([_,       _,         _,         _,          Y,    Y]),
  Refused:      traits([_,       _,         _,         _,          Y,    Y]),
  Isolated:     traits([_,       _,         _,         _,          Y,    Y]),
  Cloned:       traits([_,       _,         _,         _,          _,    Y]),
  Failing:      traits([_,       Y,         _,         _,          _,    Y]),
  Stopping:     traits([_,       _,         _,         _,          _,    _]),
  Maintenance:  traits([_,       Y,         _,         _,          _,    _]),
  Removed:      traits([_,       _,         _,         _,          _,    _]),
};
