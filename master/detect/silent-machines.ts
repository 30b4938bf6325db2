/**
 * Counts hosts for the outage rules. Hosts with the same label `machine` fail together, so each of a machine's n hosts
 * counts as 1/n: running more hosts on every machine changes no decision.
 */

/** Counts all hosts and the silent hosts, in units of machines. */
export class SilentMachines {
  readonly #machines = new Map<string, { hosts: number; silent: number }>();
  /** The number of hosts without a `machine` label. Each of them counts as one machine. */
  #hosts = 0;
  #silent = 0;

  add(machine: string, silent: boolean): void {
    if (machine === "") {
      this.#hosts += 1;
      if (silent) this.#silent += 1;
      return;
    }
    const counts = this.#machines.getOrInsert(machine, { hosts: 0, silent: 0 });
    counts.hosts += 1;
    if (silent) counts.silent += 1;
  }

  get hosts(): number {
    return this.#hosts + this.#machines.size;
  }

  get silent(): number {
    let silent = this.#silent;
    // Divide per machine, instead of adding 1/n per host, to avoid rounding errors: a machine whose hosts are all
    // silent must count as exactly 1.
    for (const counts of this.#machines.values()) silent += counts.silent / counts.hosts;
    return silent;
  }
}
