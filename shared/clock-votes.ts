/**
 * Derives one agreed time from the clocks of several hosts. Both the masters and the voters of a shard use this module.
 * Each machine has one vote, and the agreed time is the median of the votes. A machine with several hosts votes with
 * the median of their clocks. With an even number of clocks, the earlier of the two middle clocks counts. So the result
 * is a time that a majority of the machines have reached, and a minority cannot move it forward.
 */

/** The clock of one host, as an input to the agreed time. */
export interface HostClockOffset {
  /** The name of the server on which the host runs; see `machineOf` in input/host-port.ts. */
  readonly machine: string;
  /**
   * The host's time minus the monotonic time of the process that counts the votes. Undefined if the host has not
   * reported.
   */
  readonly offsetMs: number | undefined;
}

/**
 * The range in which the median of the machines' clocks must lie. Some machines may not have reported. The median is in
 * this range no matter what their clocks show.
 */
export interface MedianClockRange {
  readonly machines: number;
  /**
   * The lower end of the range: the latest time that a majority of the machines are known to have reached. Like
   * `HostClockOffset.offsetMs`, it is relative to this process's monotonic time. It is -Infinity unless a majority of
   * the machines have reported.
   */
  readonly fromMs: number;
  /** The upper end of the range. It equals `fromMs` if all machines have reported, and can be Infinity otherwise. */
  readonly toMs: number;
}

/** Returns the range in which the median of the machines' clocks lies. Its ends are offsets, like `offsetMs`. */
export function medianClockRange(votes: Iterable<HostClockOffset>): MedianClockRange {
  const machines = new Map<string, number[]>();
  for (const { machine, offsetMs } of votes) {
    const ofHosts = machines.getOrInsert(machine, []);
    if (offsetMs !== undefined) ofHosts.push(offsetMs);
  }
  const medians = [...machines.values()].map(median);
  const withUnreportedAt = (offsetMs: number): number => median(medians.map((ms) => ms ?? offsetMs)) ?? offsetMs;
  return {
    machines: machines.size,
    fromMs: withUnreportedAt(Number.NEGATIVE_INFINITY),
    toMs: withUnreportedAt(Number.POSITIVE_INFINITY),
  };
}

function median(values: number[]): number | undefined {
  return values.sort((a, b) => (a === b ? 0 : a - b))[(values.length - 1) >> 1];
}
