/**
 * Finds settings that are valid, but have no effect, or probably not the effect that their author expects.
 *
 * Invariant: a warning never rejects or alters a value. A process that once started with a setting must be able to
 * restart with that setting, and find its data in the same place.
 */
import { parseHostPort } from "../input/host-port.js";
import { describeMonthsOrMinutes, isMonthsOrMinutes, parseDuration } from "../text/duration.js";
import { type ConfigByProcessKind, type ProcessKind, settingsOf, UNUSED_SETTINGS } from "./schema.js";
import { SECRET_SETTINGS } from "./secrets.js";

/** Maps a setting to the setting that it depends on. The dependent setting has an effect only if both are set. */
const NEEDS: Readonly<Record<string, string>> = {
  backupSchedule: "backupDir",
  backupKeep: "backupDir",
  balanceWindowLength: "balanceWindow",
  tlsCheckNames: "tlsCa",
};

/**
 * Matches variables that a user may expect to be expanded: `$HOME`, `${HOME}`, Kubernetes' `$(HOME)`, `%HOME%`, and a
 * leading `~` or `~user`.
 */
const VARIABLE = /\$\{[^}]*\}?|\$\([^)]*\)?|\$[A-Za-z_]\w*|%[A-Za-z_]\w+%|^~[^/]*/;
/**
 * Matches a trailing comment in a value. YAML allows a comment after a value, but the environment files of Docker and
 * systemd do not. In those files, the comment becomes part of the value.
 */
const COMMENT = /\s#/;
const SECOND_PAIR = /(^|\s)[\w./-]+=/;

/** A setting as its author wrote it, before it is parsed. */
export interface WrittenSetting {
  readonly value: unknown;
  readonly origin: string;
  /** Path and line, for values from a file. */
  readonly place?: string;
}

/**
 * Returns one line for each warning. Settings whose entry in `origins` is "default" were not given, and are skipped.
 */
export function collectConfigWarnings(
  kind: ProcessKind,
  config: ConfigByProcessKind[ProcessKind],
  origins: Readonly<Record<string, string>>,
  written: ReadonlyMap<string, WrittenSetting>,
): string[] {
  const values: Readonly<Record<string, unknown>> = { ...config };
  return Object.entries(origins).flatMap(([key, origin]) => {
    if (origin === "default") return [];
    const needed = NEEDS[key];
    const { value, place } = written.get(key) ?? {};
    // Masters and hosts share the file, so a setting in it may be meant for the other kind of process.
    const unused = place === undefined ? UNUSED_SETTINGS[kind][key] : undefined;
    const isDuration = typeof value === "string" && parseDuration(value) === values[key];
    const found = [
      ...(unused === undefined ? [] : [`has no effect on a ${kind}: ${unused}`]),
      ...(needed === undefined || values[needed] !== undefined ? [] : [`has no effect without ${needed}`]),
      ...(isDuration && isMonthsOrMinutes(value) ? [describeMonthsOrMinutes(value)] : []),
      ...(key === "listenHost" ? unboundAddresses(config) : []),
      ...(SECRET_SETTINGS.has(key) || key === "nats" ? [] : textWarnings(values[key])),
      ...(origin.startsWith("--") && holdsSecret(key, values[key]) ? [visibleSecret(kind, key)] : []),
      ...(key === "labels" && "labels" in config ? labelWarnings(config.labels) : []),
    ];
    return found.map((text) => `${key} (from ${origin}) ${text}`);
  });
}

/** True if the value contains a secret. That includes a NATS address that begins with a user and a password. */
function holdsSecret(key: string, value: unknown): boolean {
  return SECRET_SETTINGS.has(key) || (key === "nats" && String(value).includes("@"));
}

function visibleSecret(kind: ProcessKind, key: string): string {
  const variable = settingsOf(kind).find((setting) => setting.key === key)?.env;
  return `shows its secret in the process list: set it in the variable ${variable} or in drumline.yaml, or use natsCreds`;
}

function textWarnings(value: unknown): string[] {
  if (typeof value === "object" && value !== null) return Object.values(value).flatMap(textWarnings);
  if (typeof value !== "string") return [];
  const taken = `has ${JSON.stringify(value)}, which is taken as it is written`;
  const [variable] = VARIABLE.exec(value) ?? [];
  if (variable !== undefined) return [`${taken}: ${variable} is not replaced`];
  return COMMENT.test(value) ? [`${taken}: # begins no comment here`] : [];
}

function labelWarnings(labels: Readonly<Record<string, string>>): string[] {
  return Object.entries(labels)
    .filter(([, value]) => SECOND_PAIR.test(value))
    .map(([key, value]) => `gives the one label ${key} the value ${JSON.stringify(value)}: separate labels by commas`);
}

/**
 * Returns a warning for each explicit `apiAddress` or `httpAddress` whose host differs from `listenHost`. Such an
 * address is bound as it is written, so `listenHost` has no effect on it.
 */
function unboundAddresses(config: ConfigByProcessKind[ProcessKind]): string[] {
  return (["apiAddress", "httpAddress"] as const).flatMap((key) => {
    const address = config[key];
    const isSame = address === undefined || parseHostPort(address)?.host === config.listenHost;
    return isSame ? [] : [`has no effect on ${key}, which is bound at ${address}`];
  });
}
