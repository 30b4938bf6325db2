/**
 * How the clocks of several hosts make one time, for the masters and for the voters of a shard. Each machine has one
 * vote, the time is the median of the votes, and of two clocks the earlier counts. So the result is a time that most
 * machines have reached, and a minority cannot move it forward.
 */

export interface ClockVote {
  /** See `machineOf`. */
  readonly machine: string;
  /** The host's time minus the steady time of the process that counts. Undefined if the host was not heard. */
  readonly offsetMs: number | undefined;
}

/** The range in which the median lies, whatever the clocks of the machines that were not heard show. */
export interface ClockRange {
  readonly machines: number;
  /** The latest time that most machines have reached. -Infinity unless most were heard. */
  readonly fromMs: number;
  /** Equal to `fromMs` if all machines were heard. Can be Infinity. */
  readonly toMs: number;
}

export function countVotes(votes: Iterable<ClockVote>): ClockRange {
  const machines = new Map<string, number[]>();
  for (const { machine, offsetMs } of votes) {
    const ofHosts = machines.get(machine) ?? [];
    machines.set(machine, ofHosts);
    if (offsetMs !== undefined) ofHosts.push(offsetMs);
  }
  const medians = [...machines.values()].map(median);
  const withUnheardAt = (offsetMs: number): number => median(medians.map((ms) => ms ?? offsetMs)) ?? offsetMs;
  return {
    machines: machines.size,
    fromMs: withUnheardAt(Number.NEGATIVE_INFINITY),
    toMs: withUnheardAt(Number.POSITIVE_INFINITY),
  };
}

function median(values: number[]): number | undefined {
  return values.sort((a, b) => (a === b ? 0 : a - b))[(values.length - 1) >> 1];
}
