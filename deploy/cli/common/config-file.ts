/**
 * Finds and reads the configuration file. Every command loads this module, so it must stay small: the settings
 * themselves are validated in settings.ts.
 */

import { existsSync, readFileSync } from "node:fs";
import { createRequire } from "node:module";
import type * as Yaml from "yaml";
import { type ConfigFile, type ConfigFileEntry, parseConfigEntries } from "../../../shared/config/file.js";
import { errorText } from "../../../shared/errors.js";
import { invalidConfig } from "../../../shared/input/arguments.js";
import { decodeTextFile } from "../../../shared/input/input-text.js";

export const DEFAULT_CONFIG_FILE = "drumline.yaml";
const DEFAULTS = [DEFAULT_CONFIG_FILE, "drumline.yml"];

/**
 * Reads the configuration file. An explicit path must exist; the default file may be missing. Throws
 * DL_ERR_INVALID_CONFIG.
 */
export function readConfigFile(path: string | undefined): ConfigFile | undefined {
  const chosen = path ?? DEFAULTS.find((name) => existsSync(name));
  if (chosen === undefined) return undefined;
  let bytes: Uint8Array;
  try {
    bytes = readFileSync(chosen);
  } catch (error) {
    throw invalidConfig(`cannot read ${chosen}: ${errorText(error)}`);
  }
  return { path: chosen, text: decodeTextFile(bytes, chosen) };
}

/**
 * Returns all keys of the configuration file with their values, or an empty map if there is no file. Throws
 * DL_ERR_INVALID_CONFIG.
 */
export function readConfigFileEntries(path: string | undefined): ReadonlyMap<string, ConfigFileEntry> {
  const file = readConfigFile(path);
  if (file === undefined) return new Map();
  // Load the YAML parser only now: it takes a tenth of the startup time, and is needed only if there is a file.
  return parseConfigEntries(createRequire(import.meta.url)("yaml") as typeof Yaml, file);
}
