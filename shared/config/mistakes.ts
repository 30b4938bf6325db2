/**
 * Finds settings that have a valid form, but would not do what their author wants. A process refuses to start with
 * them. A setting that is merely unnecessary causes a warning instead (warnings.ts).
 */

import { isObject } from "../kinds.js";
import { type ProcessKind, UNUSED_SETTINGS } from "./schema.js";
import { SECRET_SETTINGS } from "./secrets.js";
import { findUnexpandedPath, findUnexpandedText } from "./unexpanded.js";

/** Maps a setting to the setting that it needs, and to what would happen without that. */
const NEEDS: Readonly<Record<string, readonly [string, string]>> = {
  backupSchedule: ["backupDir", "no backup is made"],
  backupKeep: ["backupDir", "no backup is made"],
  spareMasters: ["masters", "this process joins no other masters"],
  balanceWindowLength: ["balanceWindow", "the masters balance at all times"],
};

const PATHS: ReadonlySet<string> = new Set([
  ...["data", "walDir", "backupDir", "planner", "apps"],
  ...["tlsDir", "tlsCa", "tlsCert", "tlsKey", "tokenFile", "natsCa", "natsCreds", "natsNkey"],
]);
/** Credentials may contain any characters. */
const CREDENTIALS: ReadonlySet<string> = new Set([...SECRET_SETTINGS, "nats", "natsUser"]);

/** Describes the mistake in the setting `key`, which the user has given. `values` are all parsed settings. */
export function findSettingMistake(
  kind: ProcessKind,
  key: string,
  values: Readonly<Record<string, unknown>>,
  isFromEnvironment: boolean,
): string | undefined {
  if (CREDENTIALS.has(key) || key in UNUSED_SETTINGS[kind]) return undefined;
  const [needed, effect] = NEEDS[key] ?? [];
  if (needed !== undefined && values[needed] === undefined) {
    return `but without ${needed} ${effect}: set ${needed}, or remove ${key}`;
  }
  const find = PATHS.has(key) ? findUnexpandedPath : findUnexpandedText;
  return stringsIn(values[key])
    .map((text) => find(key === "apps" ? text.replace(/^\w+=/, "") : text, isFromEnvironment))
    .find((mistake) => mistake !== undefined);
}

function stringsIn(value: unknown): string[] {
  if (isObject(value)) return Object.values(value).flatMap(stringsIn);
  return typeof value === "string" ? [value] : [];
}
