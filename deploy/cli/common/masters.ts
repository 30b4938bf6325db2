/**
 * Determines which masters a command asks. The first of these sources that is present is used:
 * - the flag --master, or its variable DRUMLINE_MASTER
 * - the setting `masters`, from DRUMLINE_MASTERS or else from the configuration file
 * - the master's Unix socket in the data directory, for a single-process deployment of `serve` or `open`
 * - the default address
 */

import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import type { ConfigFileEntry } from "../../../shared/config/file.js";
import { OpError } from "../../../shared/errors.js";
import { invalidConfig } from "../../../shared/input/arguments.js";
import { isApiAddress, parseMasterList, splitCommaList, withPortOffset } from "../../../shared/input/host-port.js";
import { resolveMasterSocketAddress } from "../../server/sockets.js";
import { readConfigFileEntries } from "./config-file.js";

const DEFAULT_MASTER = "127.0.0.1:7401";

/**
 * Returns the addresses of the masters' admin APIs, in the order in which to try them. `flag` is the value of --master.
 *
 * Falls back to the default address if neither `flag` nor the setting `masters` is given, and the setting `data`
 * names no directory of `serve` or `open`. The master at the default address may belong to another deployment on this
 * machine. So if there is a configuration file with other settings, the fallback also calls `note` with a warning. If
 * `data` names a directory that is missing, no master of this configuration runs, so there is no fallback.
 */
export function resolveMasterApiAddresses(
  flag: string | undefined,
  configPath: string | undefined,
  note: (text: string) => void,
): readonly string[] {
  if (flag !== undefined) return listedHere(flag, configPath);
  const entries = readConfigFileEntries(configPath);
  const listed = listedMasters(entries)?.map((address) => withPortOffset(address, 1));
  const data = process.env["DRUMLINE_DATA"] ?? entries.get("data")?.value;
  if (listed === undefined && typeof data === "string" && existsSync(join(data, "serve.json")))
    return mastersOfDirectory(data, configPath);
  if (listed === undefined && typeof data === "string" && !existsSync(data))
    throw new OpError(
      "DL_ERR_UNREACHABLE",
      `the data directory ${data} does not exist: start its server, or pass --master`,
    );
  if (listed === undefined && entries.size > 0) note(`no masters in the configuration file: asking ${DEFAULT_MASTER}`);
  return listed ?? [DEFAULT_MASTER];
}

/**
 * Parses `--master`, whose value is either a list of admin API addresses or a data directory. Do not confuse it with
 * the setting `masters`, which lists Raft addresses. The admin API port is the Raft port plus one, so `--master a:7401`
 * and `masters: a:7400` name the same master.
 */
function listedHere(flag: string, configPath: string | undefined): readonly string[] {
  const addresses = splitCommaList(flag);
  const wrong = addresses.length === 0 ? flag : addresses.find((address) => !isApiAddress(address));
  if (wrong === undefined) return addresses;
  if (existsSync(flag) || /^\.{0,2}\//.test(flag)) return mastersOfDirectory(flag, configPath);
  throw new OpError("DL_ERR_INVALID_ADDRESS", `master is ${JSON.stringify(wrong)}, expected host:port`);
}

/**
 * Returns the admin addresses for a data directory. For a single-process deployment, that is the Unix socket in the
 * directory. The directory of a cluster machine has no socket, so the masters come from the deployment's settings.
 */
function mastersOfDirectory(data: string, configPath: string | undefined): readonly string[] {
  const deploymentId = clusterIdOf(data);
  if (deploymentId === undefined) return [resolveMasterSocketAddress(data)];
  const entries = readConfigFileEntries(configPath);
  const named = process.env["DRUMLINE_DEPLOYMENT_ID"] ?? entries.get("deploymentId")?.value;
  const listed = Number(named) === deploymentId ? listedMasters(entries) : undefined;
  if (listed !== undefined) return listed.map((address) => withPortOffset(address, 1));
  const what = `${data} is one machine of deployment ${deploymentId}, whose masters are named in its drumline.yaml`;
  const next = "run the command beside that file, or name it with --config";
  throw new OpError("DL_ERR_UNREACHABLE", `${what}: ${next}`, { outcome: "rejected" });
}

/**
 * Returns the deployment id if the directory belongs to a deployment of several machines, and otherwise undefined. This
 * function reads serve.json directly, because importing `readServeFile` would load the code of a host.
 */
function clusterIdOf(data: string): number | undefined {
  try {
    const { mode, deploymentId } = JSON.parse(readFileSync(join(data, "serve.json"), "utf8"));
    return mode === "cluster" ? Number(deploymentId) : undefined;
  } catch {
    // Ignore the error, because `resolveMasterSocketAddress` then reports what is wrong with the directory.
    return undefined;
  }
}

/** Returns the Raft addresses in the setting `masters`, or an empty list if that setting is absent. */
export function readMasterRaftAddresses(configPath: string | undefined): readonly string[] {
  return listedMasters(readConfigFileEntries(configPath)) ?? [];
}

/**
 * Reads and validates only the setting `masters`. The other settings are validated by the master and host processes.
 */
function listedMasters(entries: ReadonlyMap<string, ConfigFileEntry>): readonly string[] | undefined {
  const misspelled = [...entries.keys()].find((key) => key !== "masters" && /^masters?$/i.test(key));
  if (misspelled !== undefined) {
    throw invalidConfig(`${misspelled} is not a setting, did you mean masters?`);
  }
  const value = process.env["DRUMLINE_MASTERS"] ?? entries.get("masters")?.value;
  if (value === undefined) return undefined;
  const masters = parseMasterList(value);
  if (masters !== undefined) return masters;
  const what = `masters is ${JSON.stringify(value)}, expected host:port, or a list of them`;
  throw invalidConfig(what);
}
