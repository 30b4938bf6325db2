/** Machines as operators see them. Hosts with the same `machine` label run on one machine, and fail together. */

import type { MasterClient } from "../../../shared/client/index.js";
import { sumOf } from "../../../shared/collections/sum.js";
import { OpError } from "../../../shared/errors.js";
import { type HostLocation, machineOf } from "../../../shared/input/host-port.js";
import { decimalDurationText } from "../../../shared/text/duration.js";
import { createColouredStateCell, type TableCell } from "./output.js";

/**
 * Returns the ids of all hosts on a machine. If there are none, rejects with DL_ERR_HOST_NOT_FOUND, whose message lists
 * the known machines.
 */
export async function fetchHostIdsOnMachine(admin: MasterClient, machine: string): Promise<string[]> {
  const present = (await admin.hosts()).filter((host) => host.state !== "removed");
  const found = present.filter((host) => machineOf(host) === machine).map(({ hostId }) => hostId);
  if (found.length > 0) return found;
  const names = [...new Set(present.map(machineOf))].sort().join(", ");
  throw new OpError("DL_ERR_HOST_NOT_FOUND", `no host is on machine ${JSON.stringify(machine)}, there are: ${names}`);
}

/** The data that one host contributes to the machine table, which has one row per machine. */
export interface MachineTableHost extends HostLocation {
  readonly state: string;
  readonly replicas: number;
  readonly leaders: number;
  readonly silentMs: number;
  /** Why the host is in its state; empty if there is nothing to say. */
  readonly why: string;
}

/** Groups hosts by machine. Machines and their hosts keep their order. */
export function groupHostsByMachine<Host extends HostLocation>(
  hosts: readonly Host[],
): ReadonlyMap<string, readonly Host[]> {
  return Map.groupBy(hosts, machineOf);
}

export const MACHINE_COLUMNS = ["MACHINE", "HOSTS", "STATE", "REPLICAS", "LEADERS", "HEARD", "WHY"];

/** One row for each machine. */
export function buildMachineTableRows(hosts: readonly MachineTableHost[]): TableCell[][] {
  return [...groupHostsByMachine(hosts)].map(([machine, own]) => {
    const sum = (of: (host: MachineTableHost) => number): number => sumOf(own, of);
    const heard = `${decimalDurationText(Math.max(...own.map((host) => host.silentMs)))} ago`;
    const why = [...new Set(own.flatMap((host) => (host.why === "" ? [] : host.why)))].join("; ");
    const [replicas, leaders] = [sum((host) => host.replicas), sum((host) => host.leaders)];
    return [machine, own.length, stateOf(own), replicas, leaders, heard, why];
  });
}

/** Returns the state that all these hosts share, or else counts such as "3 up, 1 down". */
function stateOf(hosts: readonly MachineTableHost[]): TableCell {
  const counts = new Map<string, number>();
  for (const { state } of hosts) counts.set(state, (counts.get(state) ?? 0) + 1);
  const [only = ""] = counts.keys();
  return counts.size === 1
    ? createColouredStateCell(only)
    : [...counts].map(([state, count]) => `${count} ${state}`).join(", ");
}
