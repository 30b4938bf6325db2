/**
 * `drumline config print`: shows every setting of a master or NodeHost with its value and origin. Secrets are masked.
 */

import { describeConfig, type ProcessKind } from "../../../shared/config/index.js";
import { ConfigError } from "../../../shared/config/load.js";
import { invalidArgument } from "../../../shared/input/arguments.js";
import type { Output } from "../common/output.js";
import { loadSettings, type SettingFlags } from "../common/settings.js";
import { checkPortsProtected } from "../process/port-check.js";

/** Prints the settings of a master or NodeHost (`kind`), each with its value and origin. */
export async function runConfigPrint(
  output: Output,
  kind: string,
  flags: SettingFlags,
  configPath: string | undefined,
): Promise<void> {
  if (kind !== "nodehost" && kind !== "master") {
    throw invalidArgument(`kind is ${kind}, expected nodehost or master`);
  }
  const { loaded, missing } = await loadedFor(kind, flags, configPath);
  for (const text of loaded.warnings) output.note(`warning: ${text}`);
  await checkPortsProtected(loaded.values);
  const rows = describeConfig(loaded);
  const shown = rows.map((row) => (missing.has(row.key) ? { ...row, value: "", origin: "missing" } : row));
  if (output.json) output.object({ kind, settings: shown });
  else
    output.table(
      ["SETTING", "VALUE", "ORIGIN"],
      shown.map(({ key, value, origin }) => [key, value, origin]),
    );
}

/**
 * Required settings that are normally given on the command line. `config print` works without them, by using these
 * placeholders.
 */
const TOLD_AT_START: Readonly<Record<string, string>> = { data: "-", ports: "0" };

async function loadedFor(kind: Exclude<ProcessKind, "serve">, flags: SettingFlags, configPath: string | undefined) {
  const missing = new Set<string>();
  const filled: Record<string, unknown> = { ...flags };
  for (;;) {
    try {
      const loaded = loadSettings(kind, filled, configPath);
      // Check the cron schedules, as a master does when it starts. Only this check needs the masters' code, so that
      // code is imported here.
      if (kind === "master") (await import("../../../master/loop/index.js")).checkSchedules(loaded.values);
      return { loaded, missing };
    } catch (error) {
      const absent = error instanceof ConfigError ? error.missing : [];
      const lacks = Object.keys(TOLD_AT_START).find((key) => absent.includes(key) && !missing.has(key));
      if (lacks === undefined) throw error;
      missing.add(lacks);
      filled[lacks] = TOLD_AT_START[lacks];
    }
  }
}
