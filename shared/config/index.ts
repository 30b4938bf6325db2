/** Exports of this folder: the configuration of masters and NodeHosts. */

export { newDeploymentId } from "../types/ids.js";
export { advertisedAddressesOf, describeConfig, listenAddressesOf } from "./describe.js";
export type { ConfigFile } from "./file.js";
export { initFileText } from "./init-file.js";
export { type LoadedConfig, loadConfig } from "./load.js";
export {
  DEFAULT_APPS,
  type MasterConfig,
  type NodeHostConfig,
  type ProcessKind,
  SCHEMAS,
  type ServeConfig,
  settingsOf,
} from "./schema.js";
export { DOWN_AFTER_MIN_MS } from "./timing.js";
export { isBooleanWord } from "./values.js";
