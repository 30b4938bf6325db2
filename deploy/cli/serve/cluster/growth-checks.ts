/**
 * The checks that `drumline cluster grow` makes on the first machine, before its irreversible step. Settings that
 * `serve` would always reject are errors. Problems with name resolution or with ports are only warnings ("doubts"),
 * because a machine's address and the set of free ports may still change before `serve` starts.
 */

import { checkSchedules } from "../../../../master/loop/index.js";
import { openCertificates } from "../../../../shared/access/tls/index.js";
import { loadNatsCredentials } from "../../../../shared/bus/index.js";
import type { LoadedConfig } from "../../../../shared/config/index.js";
import { silentLogger } from "../../../../shared/env/env.js";
import { createRealEnv } from "../../../../shared/env/real-env.js";
import { errorText, isOpError, systemErrorCode } from "../../../../shared/errors.js";
import { isLoopback, parseHostPort } from "../../../../shared/input/host-port.js";
import { tlsAndTokenOptionsOf } from "../../../server/settings.js";
import { detectLoopbackAlias, formatLoopbackWarning, type HostNameResolver } from "../../process/own-name.js";
import { deriveMachineSettings, type MachineSettings } from "./machine-settings.js";
import { machineOfAddress, NATS_PORT_OFFSETS } from "./machines.js";
import { checkNatsServerInstalled } from "./nats-server.js";
import { checkPortBindable } from "./ports.js";

/** The offsets of a process's Raft, gRPC and HTTP ports. */
const PROCESS_OFFSETS = [0, 1, 2];

/**
 * Checks `config`, the settings of the first machine, before `cluster grow` takes its irreversible step. No Drumline
 * process runs on that machine during the check. Resolves to one sentence for each warning. Rejects with
 * DL_ERR_INVALID_CONFIG.
 */
export async function checkSettingsForClusterGrow(
  config: LoadedConfig<"serve">,
  resolve: HostNameResolver,
): Promise<string[]> {
  const settings = deriveMachineSettings(config);
  checkSchedules(config.values);
  if (settings.withNats.length > 0) checkNatsServerInstalled();
  const ofCertificate = certificateDoubts(settings);
  loadNatsCredentials(settings.host);
  return [...ofCertificate, ...(await nameDoubts(settings, resolve)), ...(await portDoubts(settings, resolve))];
}

/** Loads the certificate files as a host would, and returns the warnings that this produces. */
function certificateDoubts({ host: values }: MachineSettings): string[] {
  const mutualTls = tlsAndTokenOptionsOf(values)?.mutualTls;
  if (mutualTls === undefined) return [];
  const doubts: string[] = [];
  const warn = (_fields: object, text: string): void => void doubts.push(`${mutualTls.certFile}: ${text}`);
  const env = createRealEnv({ logger: { ...silentLogger, warn } });
  openCertificates(mutualTls, "host", env, values.tlsCheckNames ? values.host : undefined);
  return doubts;
}

async function nameDoubts({ masters, host: values }: MachineSettings, resolve: HostNameResolver): Promise<string[]> {
  const names = masters.map(machineOfAddress);
  const addresses = await Promise.all(names.map(resolve));
  const doubts = names.flatMap((name, at) => {
    const address = addresses[at];
    if (address === undefined) return [`the name ${name} has no address on this machine`];
    const twin = names[addresses.indexOf(address)];
    return twin === name ? [] : [`${twin} and ${name} are both ${address}, so they are one machine`];
  });
  const loopback = values.tlsCert === undefined ? await detectLoopbackAlias(values, resolve) : undefined;
  const isSpread = addresses.some((address) => address !== undefined && !isLoopback(address));
  return loopback !== undefined && isSpread ? [...doubts, formatLoopbackWarning(values.host, loopback)] : doubts;
}

async function portDoubts(
  { master, host: values, withNats }: MachineSettings,
  resolve: HostNameResolver,
): Promise<string[]> {
  const name = values.listenHost ?? values.host;
  const address = await resolve(name);
  if (address === undefined) return [];
  const masterPort = parseHostPort(master?.raftAddress ?? "")?.port;
  const users = [
    ["the master", masterPort, PROCESS_OFFSETS],
    ["nats-server", masterPort, withNats.length === 0 ? [] : Object.values(NATS_PORT_OFFSETS)],
    ["the host", values.ports, PROCESS_OFFSETS],
  ] as const;
  const doubts: string[] = [];
  for (const [user, first = 0, offsets] of users) {
    for (const offset of first === 0 ? [] : offsets) {
      try {
        await checkPortBindable(address, first + offset, user);
      } catch (error) {
        if (isOpError(error) && systemErrorCode(error.cause) === "EADDRNOTAVAIL") {
          return [`${name} is ${address}, which this machine does not have: put this machine first in --masters`];
        }
        doubts.push(errorText(error));
      }
    }
  }
  return doubts;
}
