/**
 * Directories and ports of several hosts (instances) on one machine. Instance 1 uses the same directory and ports as a
 * host that runs alone. So a machine can go from one host to several, and back, and its first host keeps its data and
 * its addresses.
 */
import { readdir } from "node:fs/promises";
import { availableParallelism } from "node:os";
import { join } from "node:path";
import { containerOrMachineMemoryBytes } from "../env/heap.js";
import { OpError } from "../errors.js";
import { formatHostPort, parseHostPort } from "../input/host-port.js";

/** Distance between the base ports of two instances. */
const PORT_STEP = 10;
const FOLDER = "instances";
/**
 * On a machine with at least this many cores, one core is left free for clients, snapshots and the operating system.
 */
const MANY_CORES = 3;
const INSTANCE_BYTES = 512 * 2 ** 20;

/**
 * Returns the directory of an instance. Instance 1 uses `directory` itself. The others use its subdirectories
 * `instances/2`, `instances/3` and so on.
 */
export function instanceDirectory(directory: string, instance: number): string {
  return instance === 1 ? directory : join(directory, FOLDER, String(instance));
}

/** Returns the port of an instance, given the port of instance 1. Port 0, which means any free port, stays 0. */
export function instancePort(port: number, instance: number): number {
  return port === 0 ? 0 : port + PORT_STEP * (instance - 1);
}

/**
 * Returns the `host:port` of an instance, given the address of instance 1. An invalid address is returned unchanged, so
 * that the later attempt to open it fails with an error that names the address.
 */
export function instanceAddress(address: string, instance: number): string {
  const parsed = parseHostPort(address);
  return parsed === undefined ? address : formatHostPort(parsed.host, instancePort(parsed.port, instance));
}

/**
 * Returns the labels of an instance. If `machine` is given, all instances get it as the default for their label
 * `machine`, because the instances fail together. From instance 2 on, the instance number is appended to the label
 * `name`, because a name must identify one host.
 */
export function instanceLabels(
  labels: Readonly<Record<string, string>> | undefined,
  machine: string | undefined,
  instance: number,
): Readonly<Record<string, string>> {
  const name = labels?.["name"];
  return {
    ...(machine === undefined ? {} : { machine }),
    ...labels,
    ...(name === undefined || instance === 1 ? {} : { name: `${name}-${instance}` }),
  };
}

/** A function that reads the id of the host in a data directory. It resolves to undefined if there is none. */
export type ReadHostId = (directory: string) => Promise<string | undefined>;

/**
 * Returns the highest instance number above `count` whose directory contains a host's data, or `count` if there is
 * none.
 */
export async function highestInstanceWithData(
  directory: string,
  count: number,
  readHostId: ReadHostId,
): Promise<number> {
  const names = await readdir(join(directory, FOLDER)).catch(() => []);
  const further = names.filter((name) => /^[1-9]\d{0,3}$/.test(name)).map(Number);
  for (const instance of further.sort((a, b) => b - a)) {
    if (instance <= count) break;
    if ((await readHostId(instanceDirectory(directory, instance))) !== undefined) return instance;
  }
  return count;
}

/**
 * Throws DL_ERR_INVALID_CONFIG if an instance with a number above `count` has data. That instance would not be started,
 * so its replicas would silently go offline.
 */
export async function checkNoDataBeyondInstanceCount(
  directory: string,
  count: number,
  readHostId: ReadHostId,
): Promise<void> {
  const last = await highestInstanceWithData(directory, count, readHostId);
  if (last === count) return;
  const place = instanceDirectory(directory, last);
  const hostId = await readHostId(place);
  const commands = `drumline host drain ${hostId} --wait and drumline host remove ${hostId} --yes`;
  const remedy = `run ${last} again, then ${commands}; stop, and delete that directory`;
  const what = `instances is ${count}, but ${place} holds host ${hostId}: ${remedy}`;
  throw new OpError("DL_ERR_INVALID_CONFIG", what);
}

/**
 * Like `instanceCountForCores`, but limited to about one instance for each 512 MiB of memory. The number of cores alone
 * could give too many instances: a container without a CPU limit sees all the cores of its node, even if it has little
 * memory.
 */
export function instanceCountForMachine(
  cores = availableParallelism(),
  memoryBytes = containerOrMachineMemoryBytes(),
): number {
  return Math.max(1, Math.min(instanceCountForCores(cores), Math.round(memoryBytes / INSTANCE_BYTES)));
}

/**
 * Returns how many instances (processes with one host each) to run on a machine: one per core, minus one if there are
 * three or more cores.
 */
export function instanceCountForCores(cores = availableParallelism()): number {
  return cores < MANY_CORES ? cores : cores - 1;
}
