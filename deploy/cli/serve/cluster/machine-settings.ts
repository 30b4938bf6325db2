/** Divides the settings of `drumline serve` among the processes of one machine of a cluster. */

import type { LoadedConfig, MasterConfig, NodeHostConfig, ServeConfig } from "../../../../shared/config/index.js";
import { invalidConfig } from "../../../../shared/input/arguments.js";
import { formatHostPort, isLoopback, parseHostPort } from "../../../../shared/input/host-port.js";
import { masterAndHostDirectoriesOf } from "../../../server/directory.js";
import { checkMasterAddresses, machineOfAddress } from "./machines.js";
import { deriveNatsUrls } from "./nats-server.js";

/** Settings that apply only to external NATS servers, which `serve` does not run. */
const OF_OTHER_NATS = ["natsUser", "natsToken", "natsCreds", "natsNkey", "natsTlsFirst"] as const;
const HTTP_OFFSET = 2;

/** The settings of the processes of this machine. */
export interface MachineSettings {
  readonly deploymentId: number;
  readonly masters: readonly string[];
  /** The settings of this machine's master. Undefined if the machine is neither in `masters` nor in `spareMasters`. */
  readonly master: { readonly raftAddress: string; readonly values: MasterConfig } | undefined;
  /** The settings of the machine's first host. */
  readonly host: NodeHostConfig;
  /**
   * The Raft addresses of the masters beside which `serve` runs a NATS server. These are all masters and spare masters,
   * or none if the setting `nats` names external servers.
   */
  readonly withNats: readonly string[];
}

/** Derives the settings of this machine's master, host and NATS server. Throws DL_ERR_INVALID_CONFIG. */
export function deriveMachineSettings(config: LoadedConfig<"serve">): MachineSettings {
  const { values, origins } = config;
  const { deploymentId, masters = [], spareMasters = [], host, data } = values;
  if (deploymentId === undefined) {
    throw invalidConfig(
      "deploymentId is missing: drumline cluster found or drumline cluster grow writes it to drumline.yaml",
    );
  }
  const all = [...masters, ...spareMasters];
  checkMasterAddresses(all);
  if (isLoopback(host) && !all.every((address) => isLoopback(machineOfAddress(address)))) {
    throw invalidConfig(
      `host is ${host}, where the masters ${masters.join(", ")} cannot reach it: name this machine with --host`,
    );
  }
  const runsNats = origins["nats"] === "default";
  const shared = { ...values, ...(runsNats ? ownNats(config, all) : {}), deploymentId };
  const raftAddress = all.find((address) => machineOfAddress(address) === host.toLowerCase());
  const paths = masterAndHostDirectoriesOf(data);
  const master = raftAddress && {
    raftAddress,
    values: { ...shared, ...portsOf(values, raftAddress), data: paths.master },
  };
  return {
    deploymentId,
    masters,
    master: master || undefined,
    host: { ...shared, data: paths.host },
    withNats: runsNats ? all : [],
  };
}

/** Returns the settings with which masters and hosts use the NATS servers that `serve` runs itself. */
function ownNats({ values }: LoadedConfig<"serve">, masters: readonly string[]): Partial<ServeConfig> {
  const stray = OF_OTHER_NATS.find((key) => values[key] !== undefined && values[key] !== false);
  if (stray !== undefined)
    throw invalidConfig(`${stray} is set, but nats is not: name the servers that it is for, or leave it out`);
  const nats = deriveNatsUrls(masters);
  const { tlsCa, natsCa } = values;
  if (natsCa !== undefined && natsCa !== tlsCa) {
    throw invalidConfig("natsCa is set, but nats is not: the servers that serve runs use tlsCa, tlsCert and tlsKey");
  }
  return tlsCa === undefined ? { nats } : { nats, natsCa: tlsCa };
}

/**
 * Returns the address settings of this machine's master. Settings such as `apiAddress` and `httpAddress` are meant for
 * the machine's host, so the master derives its own addresses from `raftAddress`. It keeps only the network interface
 * of `httpAddress`. For example, with `httpAddress` 0.0.0.0:8080 and Raft port 7400, the master uses 0.0.0.0:7402.
 */
function portsOf({ httpAddress }: ServeConfig, raftAddress: string): Partial<MasterConfig> {
  const ports = parseHostPort(raftAddress)?.port ?? 0;
  const httpHost = httpAddress === undefined ? undefined : parseHostPort(httpAddress)?.host;
  const http = httpHost === undefined ? undefined : formatHostPort(httpHost, ports + HTTP_OFFSET);
  return { ports, raftAddress, apiAddress: undefined, httpAddress: http };
}
