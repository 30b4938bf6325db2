/**
 * Keeps ports without certificates on loopback, because such a port gives full access to everybody who can reach it.
 *
 * Invariant: a Raft, gRPC, objects or NATS port listens beyond loopback only with certificates, or with `insecure`.
 */
import { lookup } from "node:dns/promises";
import { BlockList, isIP } from "node:net";
import { invalidConfig } from "../input/arguments.js";
import { isUnixSocketAddress, parseHostPort } from "../input/host-port.js";

/** Shown by `drumline status` and in the log for a process that has `insecure` and no certificates. */
export const INSECURE_NOTICE = "insecure is set and there are no certificates: whoever reaches a port has full access";

/** The remedy for a process that is configured with settings. */
export const SETTINGS_REMEDY =
  "create certificates with `drumline certificates` and set tlsDir, or, on a network that you trust, set insecure";

/** Resolves to all IP addresses of a host name. The list is empty if the name has no address at the moment. */
export type AddressLookup = (name: string) => Promise<readonly string[]>;

const lookUpAddresses: AddressLookup = (name) =>
  lookup(name, { all: true }).then(
    (found) => found.map(({ address }) => address),
    () => [],
  );

/** True for an IP address of the loopback interface, in any notation. False for names. */
export function isLoopbackIp(address: string): boolean {
  const loopback = new BlockList();
  loopback.addSubnet("127.0.0.0", 8);
  loopback.addAddress("::1", "ipv6");
  return isIP(address) !== 0 && loopback.check(address, isIP(address) === 6 ? "ipv6" : "ipv4");
}

/**
 * Rejects with DL_ERR_INVALID_CONFIG unless only this machine can reach the listen addresses. Each is a `host:port`, a
 * host or a Unix socket. A name passes if it resolves to loopback addresses only. Call this function for ports that
 * have neither certificates nor `insecure`. `remedy` tells the user how to set them.
 */
export async function checkLoopbackOnly(
  addresses: readonly (string | undefined)[],
  remedy: string,
  lookUp = lookUpAddresses,
): Promise<void> {
  const ports = addresses.filter((address) => address !== undefined).filter((address) => !isUnixSocketAddress(address));
  for (const host of new Set(ports.map((address) => parseHostPort(address)?.host ?? address))) {
    if (host.toLowerCase() === "localhost") continue;
    const found = isIP(host) === 0 ? await lookUp(host) : [host];
    if (found.length > 0 && found.every(isLoopbackIp)) continue;
    const problem = "without certificates, whoever reaches a port there can read, change and delete all data";
    throw invalidConfig(`${host} is not a loopback address, and ${problem}: ${remedy}`);
  }
}
