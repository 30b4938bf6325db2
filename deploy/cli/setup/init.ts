/**
 * `drumline init`: creates the deployment id and the list of masters, and writes them to the configuration file. It
 * never overwrites a file, because a new id would create another deployment.
 */

import { writeFileSync } from "node:fs";
import { checkAddress } from "../../../nodehost/index.js";
import { type ConfigFile, initFileText, loadConfig, newDeploymentId } from "../../../shared/config/index.js";
import { formatMaskedValue } from "../../../shared/config/secrets.js";
import { createRealEnv } from "../../../shared/env/real-env.js";
import { errorText, OpError } from "../../../shared/errors.js";
import { invalidArgument } from "../../../shared/input/arguments.js";
import { splitCommaList } from "../../../shared/input/host-port.js";
import { omitUndefined } from "../../../shared/input/omit-undefined.js";
import { pluralize } from "../../../shared/text/count.js";
import { DEFAULT_CONFIG_FILE } from "../common/config-file.js";
import type { Output } from "../common/output.js";
import type { Flags } from "../flags/flag.js";
import type { INIT } from "../flags/local.js";

const PORTS_PER_PROCESS = 3;
const MASTERS_MAX = 7;

/**
 * Writes the configuration file of a new deployment. Throws DL_ERR_FILE_EXISTS, DL_ERR_INVALID_ARGUMENT or
 * DL_ERR_INVALID_ADDRESS.
 */
export function runInit(output: Output, flags: Flags<typeof INIT>, configPath: string | undefined): void {
  const path = configPath ?? DEFAULT_CONFIG_FILE;
  const masters = masterAddresses(flags.masters);
  const deploymentId = newDeploymentId(createRealEnv().random);
  const init = { deploymentId, masters, nats: splitCommaList(flags.nats) };
  const { downAfter } = flags;
  const text = initFileText({ ...init, ...omitUndefined({ downAfter }) });
  checkAsRead({ path, text });
  try {
    // Not readable for others, because NATS URLs may contain a password.
    writeFileSync(path, text, { flag: "wx", mode: 0o600 });
  } catch (error) {
    if (error instanceof Error && "code" in error && error.code === "EEXIST") {
      throw new OpError("DL_ERR_FILE_EXISTS", path);
    }
    throw invalidArgument(`cannot write ${path}: ${errorText(error)}`);
  }
  const shown = { ...init, nats: init.nats.map((url) => JSON.parse(formatMaskedValue("nats", url)) as string) };
  output.result(
    { path, ...shown, downAfter },
    `wrote ${path}: deployment ${deploymentId}, ${pluralize(masters.length, "master")} (${masters.join(", ")})`,
  );
}

/** Parses `--masters`, a list of ports or host:port. Each master uses its listed port and the next two. */
function masterAddresses(text: string): string[] {
  const words = text.split(",").map((word) => word.trim());
  const masters = words.map((word) => (/^\d+$/.test(word) ? `127.0.0.1:${word}` : word));
  if (masters.length > MASTERS_MAX)
    throw invalidArgument(`${masters.length} masters, expected 1 to ${MASTERS_MAX}, usually 3`);
  for (const address of masters) checkAddress("masters", address);
  for (const [i, a] of masters.entries()) {
    if (portOf(a) < 1 || portOf(a) > 65_533)
      throw invalidArgument(`the port of master ${a} is out of range, expected 1 to 65533`);
    for (const b of masters.slice(i + 1)) {
      const apart = Math.abs(portOf(a) - portOf(b));
      if (hostOf(a) !== hostOf(b) || apart >= PORTS_PER_PROCESS) continue;
      throw invalidArgument(
        `masters ${a} and ${b} are too close: each takes ${PORTS_PER_PROCESS} ports (Raft, API, HTTP)`,
      );
    }
  }
  return masters;
}

/**
 * Validates the file before it is written, with the checks that a master and a host apply when they read it. Throws
 * DL_ERR_INVALID_CONFIG.
 */
function checkAsRead(file: ConfigFile): void {
  for (const kind of ["master", "nodehost"] as const)
    loadConfig(kind, { flags: { data: "-", ports: "0" }, env: {}, file });
}

function hostOf(address: string): string {
  return address.slice(0, address.lastIndexOf(":"));
}

function portOf(address: string): number {
  return Number(address.slice(address.lastIndexOf(":") + 1));
}
