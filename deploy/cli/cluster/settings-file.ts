/** Adds the settings that all machines share to `drumline.yaml`, and keeps whatever else the file says. */
import { existsSync, realpathSync, renameSync, rmSync, statSync, writeFileSync } from "node:fs";
import { parseDocument } from "yaml";
import { errorText, OpError } from "../../../shared/errors.js";
import { DEFAULT_CONFIG_FILE, readConfigFile } from "../common/config-file.js";

const HEADER = " One Drumline deployment. Give every machine this file; never make a second one for it.";
/** Not readable for others, because NATS URLs may contain a password. */
const NEW_MODE = 0o600;

/** The settings that an order writes. */
export interface SharedSettings {
  readonly deploymentId?: number;
  readonly masters?: readonly string[];
  readonly nats?: readonly string[];
  readonly tlsDir?: string;
}

/**
 * Runs `work` only if the file can be written, and changes the file only if `work` succeeds. Resolves to its path, or to
 * undefined if there is nothing to add. Rejects with DL_ERR_INVALID_CONFIG, and with the errors of `work`.
 */
export async function withSettingsFile(
  configPath: string | undefined,
  settings: SharedSettings,
  work: () => Promise<void>,
): Promise<string | undefined> {
  if (Object.keys(settings).length === 0) {
    await work();
    return undefined;
  }
  const file = configPath === undefined || existsSync(configPath) ? readConfigFile(configPath) : undefined;
  const path = file?.path ?? configPath ?? DEFAULT_CONFIG_FILE;
  const document = parseDocument(file?.text ?? "", { schema: "failsafe" });
  if (file === undefined) document.commentBefore = HEADER;
  for (const [key, value] of Object.entries(settings)) document.set(key, Array.isArray(value) ? value : String(value));
  const target = file === undefined ? path : realpathSync(path);
  const temporary = `${target}.new`;
  try {
    const mode = file === undefined ? NEW_MODE : statSync(target).mode;
    writeFileSync(temporary, document.toString(), { mode, flush: true });
  } catch (error) {
    throw new OpError("DL_ERR_INVALID_CONFIG", `cannot write ${path}: ${errorText(error)}`);
  }
  try {
    await work();
    renameSync(temporary, target);
  } finally {
    rmSync(temporary, { force: true });
  }
  return path;
}
