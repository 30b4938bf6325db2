/** The ports of `drumline dev`. They are the same at each start, so that clients and bookmarks need no change. */

import { OpError } from "../../../shared/errors.js";
import { invalidConfig } from "../../../shared/input/arguments.js";
import { claimPortsOrFindConflict, freePortTriples } from "../local/ports.js";

/** The first port that `drumline dev` uses if `--ports` is not given. */
export const DEFAULT_FIRST_DEV_PORT = 7_800;
/**
 * Distance between the first port of one process and the first port of the next. The setting `instances`, which runs
 * several hosts on one machine, uses the same distance.
 */
const STEP = 10;
/** Offset of the port on which a host serves objects over HTTP. It follows the Raft, gRPC and health ports. */
const OBJECTS = 3;
const HOSTS = [0, STEP, 2 * STEP];
const MASTER = 3 * STEP;
/**
 * Offset of an extra port that `drumline dev` keeps bound as a marker. The ports of the master and the hosts are free
 * while these processes start or restart. The marker keeps another `drumline dev` from taking the same block of ports
 * at that moment.
 */
const MARK = MASTER + 3;
/** Distance between the ports of two deployments. */
const BLOCK = 4 * STEP;
const BLOCKS = 20;
const LAST_PORT = 65_535 - MARK;

/**
 * The ports of `drumline dev`. Each process uses three consecutive ports. `masters` and `hosts` list the first port of
 * each process. `objects` lists the port on which each host serves objects over HTTP.
 */
export interface DevPorts {
  readonly masters: readonly number[];
  readonly hosts: readonly number[];
  readonly objects: readonly number[];
}

/** Reads `--ports`. Throws DL_ERR_INVALID_CONFIG. */
export function parsePortsFlag(text: string): number {
  if (/^\d+$/.test(text) && Number(text) <= LAST_PORT) return Number(text);
  const what = `--ports is ${JSON.stringify(text)}, expected a port from 1 to ${LAST_PORT}, or 0 for any free ports`;
  throw invalidConfig(what);
}

/**
 * Claims the block of ports that begins at `first`, or any free ports if `first` is 0. Rejects with
 * DL_ERR_ADDRESS_IN_USE.
 */
export async function claimGivenPorts(first: number): Promise<DevPorts> {
  if (first === 0) {
    const ports = await freePortTriples(1 + 2 * HOSTS.length);
    return { masters: ports.splice(0, 1), hosts: ports.splice(0, HOSTS.length), objects: ports };
  }
  const taken = await claim(first);
  if (taken === undefined) return portsFrom(first);
  const what = `127.0.0.1:${taken} is in use or not allowed, and --ports ${first} needs ports up to ${first + MARK}`;
  throw new OpError("DL_ERR_ADDRESS_IN_USE", what);
}

/** Claims the first block of ports that is free, or any free ports if no block is. */
export async function claimDefaultPorts(first = DEFAULT_FIRST_DEV_PORT): Promise<DevPorts> {
  for (let base = first; base < first + BLOCKS * BLOCK; base += BLOCK) {
    if ((await claim(base)) === undefined) return portsFrom(base);
  }
  return await claimGivenPorts(0);
}

function portsFrom(first: number): DevPorts {
  const hosts = HOSTS.map((offset) => first + offset);
  return { masters: [first + MASTER], hosts, objects: hosts.map((port) => port + OBJECTS) };
}

function claim(first: number): Promise<number | undefined> {
  const { masters, hosts, objects } = portsFrom(first);
  return claimPortsOrFindConflict(
    [...[...hosts, ...masters].flatMap((port) => [port, port + 1, port + 2]), ...objects],
    first + MARK,
  );
}
