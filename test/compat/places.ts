/**
 * The addresses of recorded deployments. They must not be used by anything else, because members of shard 0, and of
 * shards that an application started, are identified by address for ever. Each process has its own loopback address.
 */
import { createServer, type Server } from "node:net";
import { eventually } from "../kit/wait.js";

const at = (last: number) => `127.83.0.${last}`;
export const PORT = 7100;

export const NATS = `${at(9)}:4222`;
export const MASTERS: readonly string[] = [at(1), at(2), at(3)];
export const HOSTS: readonly string[] = [at(11), at(12), at(13)];
/** A fourth host, in the zone of the first. */
export const SPARE_HOST = at(14);
/** The only master after shard 0 was restored from a backup. */
export const RESTORED = at(4);

export const raftOf = (machine: string): string => `${machine}:${PORT}`;
export const apiOf = (machine: string): string => `${machine}:${PORT + 1}`;
export const OBJECTS_PORT = PORT + 3;
export const objectsOf = (machine: string): string => `${machine}:${OBJECTS_PORT}`;

/** The labels of a host. */
export function labelsOf(machine: string): Record<string, string> {
  const number = [...HOSTS, SPARE_HOST].indexOf(machine);
  return { machine: `m${number + 1}`, zone: "abca"[number] ?? "" };
}

/** Options of tests that use these addresses. */
export const NEEDS_PLACES: { readonly skip: string | false } = {
  skip: process.platform === "linux" ? false : "only Linux answers at all addresses of 127.0.0.0/8",
};

/** Far longer than all parallel runs on a machine take together. */
const WAIT_MS = 1_800_000;

/**
 * Waits until no other run, also of another checkout, uses the addresses. Resolves to a function that releases them.
 */
export async function takePlaces(): Promise<() => Promise<void>> {
  // A bound port serves as the lock, because it cannot outlive its process.
  const mark = await eventually("the addresses of recordings are free", () => listen(at(250)), WAIT_MS);
  return () => new Promise((done) => mark.close(() => done()));
}

function listen(host: string): Promise<Server | undefined> {
  const server = createServer();
  return new Promise((done) => {
    server.once("error", () => done(undefined));
    server.listen({ host, port: PORT }, () => done(server));
  });
}
