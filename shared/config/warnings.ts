/**
 * Finds settings that are unnecessary or unwise, but with which the process still does the right thing. A setting that
 * would give a wrong result is refused instead (mistakes.ts).
 */
import { parseHostPort } from "../input/host-port.js";
import { type ConfigByProcessKind, type ProcessKind, settingsOf, UNUSED_SETTINGS } from "./schema.js";
import { SECRET_SETTINGS } from "./secrets.js";

/** A setting as its author wrote it, before it is parsed. */
export interface WrittenSetting {
  readonly value: unknown;
  readonly origin: string;
  /** Path and line, for values from a file. */
  readonly place?: string;
  /** For values from a file: the value before its relative paths were resolved. */
  readonly written?: unknown;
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
    const { place } = written.get(key) ?? {};
    // Masters and hosts share the file, so a setting in it may be meant for the other kind of process.
    const unused = place === undefined ? UNUSED_SETTINGS[kind][key] : undefined;
    const found = [
      ...(unused === undefined ? [] : [`has no effect on a ${kind}: ${unused}`]),
      ...(key === "tlsCheckNames" && config.tlsCa === undefined ? ["has no effect without tlsCa"] : []),
      ...(key === "listenHost" ? unboundAddresses(config) : []),
      ...(origin.startsWith("--") && holdsSecret(key, values[key]) ? [visibleSecret(kind, key)] : []),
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
