/**
 * Handles a machine whose own name resolves to a loopback address. Debian and Ubuntu map the name of a machine to
 * 127.0.1.1 in its /etc/hosts, so no other machine can reach a process that binds this name. Binding only the external
 * address would not work either: processes and commands on the same machine resolve the name to 127.0.1.1, and would
 * connect there. So the process binds all interfaces.
 *
 * Invariant: a port is opened to other machines automatically only if it requires a certificate.
 */
import { lookup } from "node:dns/promises";
import { natsUrlWithoutCredentials } from "../../../shared/bus/server-address.js";
import { advertisedAddressesOf, type MasterConfig, type NodeHostConfig } from "../../../shared/config/index.js";
import type { Logger } from "../../../shared/env/env.js";
import { isLoopback, parseHostPort } from "../../../shared/input/host-port.js";
import { withIpv4Fallback } from "./ipv6.js";

/**
 * Looks up a host name on this machine, and resolves to its IP address. The result is undefined if the name has no
 * address at the moment.
 */
export type HostNameResolver = (name: string) => Promise<string | undefined>;

export const resolveHostName: HostNameResolver = (name) =>
  lookup(name).then(
    ({ address }) => address,
    () => undefined,
  );

type Named = Pick<NodeHostConfig, "host" | "listenHost">;

/**
 * If `host` does not look like a loopback address but resolves to one, returns that address. Returns undefined
 * otherwise, or if `listenHost` is set.
 */
export async function detectLoopbackAlias(
  { host, listenHost }: Named,
  resolve = resolveHostName,
): Promise<string | undefined> {
  if (listenHost !== undefined || isLoopback(host)) return undefined;
  const address = await resolve(host);
  return address !== undefined && isLoopback(address) ? address : undefined;
}

/** Returns the warning that only this machine can reach a process, with advice on what to do about it. */
export function formatLoopbackWarning(host: string, address: string): string {
  const cause = `${host} is the loopback address ${address} on this machine (see /etc/hosts), so no other machine reaches its ports`;
  return `${cause}: give --listen-host 0.0.0.0, or map ${host} to the address that the others use`;
}

/**
 * Returns the settings, with `listenHost` changed to all interfaces if all of these conditions hold:
 * - This machine's name resolves to a loopback address, so other machines could not reach the process.
 * - A master or NATS server is on another machine.
 * - The ports require a certificate, so it is safe to open them.
 *
 * If the first condition holds, that is logged even if nothing is changed. This check is skipped if the name is
 * `localhost` or `listenHost` is already set.
 */
export async function withReachableListenHost<Values extends MasterConfig | NodeHostConfig>(
  values: Values,
  logger: Pick<Logger, "warn" | "error">,
  resolve = resolveHostName,
): Promise<Values> {
  const { host, tlsCert } = values;
  const address = await detectLoopbackAlias(values, resolve);
  if (address === undefined) return await withIpv4Fallback(values);
  const addresses = await Promise.all(peersOf(values).map(resolve));
  // A name that does not resolve counts as another machine, because DNS may not be available yet during boot.
  const remote = addresses.filter((one) => one === undefined || !isLoopback(one));
  if (remote.length === 0 || tlsCert === undefined) {
    logger[remote.length === 0 ? "warn" : "error"]({}, formatLoopbackWarning(host, address));
    return await withIpv4Fallback(values);
  }
  const listenHost = remote.some((one) => one?.includes(":")) ? "::" : "0.0.0.0";
  const cause = `${host} is the loopback address ${address} on this machine (see /etc/hosts)`;
  const effect = "the ports that demand a certificate are bound to all interfaces";
  logger.warn({ listenHost }, `${cause}, so ${effect}; for health and metrics too, give --listen-host`);
  return await withIpv4Fallback({ ...values, listenHost, httpAddress: advertisedAddressesOf(values).httpAddress });
}

/** The machines of the masters and of the NATS servers. */
function peersOf(values: MasterConfig | NodeHostConfig): string[] {
  const servers = values.nats.flatMap((server) => natsUrlWithoutCredentials(server)?.split("://")[1] ?? []);
  return [...new Set([...(values.masters ?? []), ...servers].flatMap((address) => parseHostPort(address)?.host ?? []))];
}
