/**
 * Reserves ports on 127.0.0.1 for processes that start later or restart. No other caller of this module gets the same
 * ports, even in another process, until the reserving process has ended.
 */
import { readFileSync } from "node:fs";
import { createServer, type Server } from "node:net";
import { ClusterFailure } from "./deadline.js";

const FIRST_PORT = 11_000;
const LAST_PORT = 32_000;
/**
 * Number of ports in one reservation: three for a process, and a fourth that stays bound to show that the three are
 * reserved.
 */
const BLOCK = 4;
const TRIES = 500;

/**
 * Returns `count` base ports p for which p, p + 1 and p + 2 are free. The triples never overlap with other
 * reservations.
 */
export async function freePortTriples(count: number): Promise<number[]> {
  const blocks = Math.floor((Math.min(LAST_PORT, firstOutgoingPort()) - FIRST_PORT) / BLOCK);
  const bases: number[] = [];
  for (let tries = 0; bases.length < count && tries < TRIES; tries++) {
    const base = FIRST_PORT + BLOCK * Math.floor(Math.random() * blocks);
    if ((await claimPortsOrFindConflict([base, base + 1, base + 2], base + BLOCK - 1)) === undefined) bases.push(base);
  }
  if (bases.length < count)
    throw new ClusterFailure(`no ${count} free port triples between ${FIRST_PORT} and ${LAST_PORT}`);
  return bases;
}

/**
 * Reserves the ports if all of them are free, by listening on `markPort` until this process exits. The operating system
 * frees `markPort` no matter how the process ends, so the reservation cannot outlive the process. Resolves to undefined
 * on success, or else to a port that is not free.
 */
export async function claimPortsOrFindConflict(
  ports: readonly number[],
  markPort: number,
): Promise<number | undefined> {
  const mark = await tryListen(markPort);
  if (mark === undefined) return markPort;
  const servers = await Promise.all(ports.map(tryListen));
  const taken = ports.find((_, i) => servers[i] === undefined);
  await Promise.all(servers.map(close));
  if (taken !== undefined) await close(mark);
  return taken;
}

function tryListen(port: number): Promise<Server | undefined> {
  return new Promise((resolve) => {
    const server = createServer((socket) => socket.destroy());
    server.once("error", () => resolve(undefined));
    server.listen(port, "127.0.0.1", () => resolve(server.unref()));
  });
}

function close(server: Server | undefined): Promise<unknown> {
  return new Promise((resolve) => (server === undefined ? resolve(undefined) : server.close(resolve)));
}

/** Start of the ephemeral port range. The kernel may assign any port from here on to another socket at any time. */
function firstOutgoingPort(): number {
  try {
    const first = Number(readFileSync("/proc/sys/net/ipv4/ip_local_port_range", "utf8").split(/\s/)[0]);
    // Ports are normally chosen below the ephemeral range. If that leaves fewer than 1,000 ports, ignore the range.
    return first >= FIRST_PORT + 1_000 ? first : LAST_PORT;
  } catch {
    return LAST_PORT;
  }
}
