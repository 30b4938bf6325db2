/**
 * `::` binds all interfaces of both IP versions, but fails on a kernel without IPv6. On such a kernel, `::` is replaced
 * by `0.0.0.0`.
 */
import { createServer } from "node:net";
import type { NodeHostConfig } from "../../../shared/config/index.js";
import { systemErrorCode } from "../../../shared/errors.js";

const NO_IPV6: readonly unknown[] = ["EAFNOSUPPORT", "EPROTONOSUPPORT", "EADDRNOTAVAIL"];

function hasIpv6(): Promise<boolean> {
  return new Promise((resolve) => {
    const server = createServer((socket) => socket.destroy());
    server.once("error", (error) => resolve(!NO_IPV6.includes(systemErrorCode(error))));
    server.listen({ host: "::", port: 0 }, () => server.close(() => resolve(true)));
  });
}

/** Returns the settings with the listen address `::` replaced by `0.0.0.0`, if this machine has no IPv6. */
export async function withIpv4Fallback<Values extends Pick<NodeHostConfig, "listenHost" | "httpAddress">>(
  values: Values,
): Promise<Values> {
  const { listenHost, httpAddress } = values;
  const changes = {
    ...(listenHost === "::" && { listenHost: "0.0.0.0" }),
    ...(httpAddress?.startsWith("[::]:") === true && { httpAddress: httpAddress.replace("[::]", "0.0.0.0") }),
  };
  return Object.keys(changes).length === 0 || (await hasIpv6()) ? values : { ...values, ...changes };
}
