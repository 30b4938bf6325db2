/** Derives addresses from a loaded configuration, and formats it for `config print`. */

import { formatHostPort } from "../input/host-port.js";
import { exactDurationText } from "../text/duration.js";
import type { LoadedConfig } from "./load.js";
import { type ConfigByProcessKind, PORT_OFFSETS, type ProcessKind, settingsOf } from "./schema.js";
import { formatMaskedValue, SECRET_SETTINGS } from "./secrets.js";

/** The `host:port` of a process's Raft port, gRPC API and HTTP port. */
export interface ProcessAddresses {
  readonly raftAddress: string;
  /** Undefined if the port is not opened. */
  readonly apiAddress: string | undefined;
  readonly httpAddress: string | undefined;
}

/** Returns the addresses that others connect to. Explicit addresses take precedence over `host` and `ports`. */
export function advertisedAddressesOf(config: ConfigByProcessKind[ProcessKind]): ProcessAddresses {
  const { host, ports } = config;
  const at = (offset: number) =>
    ports === undefined ? undefined : formatHostPort(host, ports === 0 ? 0 : ports + offset);
  return {
    raftAddress: config.raftAddress ?? at(PORT_OFFSETS.raft) ?? formatHostPort(host, 0),
    apiAddress: config.apiAddress ?? at(PORT_OFFSETS.api),
    httpAddress: config.httpAddress ?? at(PORT_OFFSETS.http),
  };
}

/**
 * Returns the addresses to listen on: the advertised addresses, but with `listenHost` in place of `host` if it is set.
 * An explicit `apiAddress` or `httpAddress` is returned unchanged.
 */
export function listenAddressesOf(config: ConfigByProcessKind[ProcessKind]): Omit<ProcessAddresses, "raftAddress"> {
  return advertisedAddressesOf({ ...config, host: config.listenHost ?? config.host });
}

/** One setting as `config print` shows it: its name, its value, and where the value came from. */
export interface ConfigRow {
  readonly key: string;
  /** The value in YAML syntax. Secrets are masked; empty if the setting has no value. */
  readonly value: string;
  readonly origin: string;
}

/** Returns every setting with its value and origin. */
export function describeConfig(loaded: LoadedConfig<ProcessKind>): ConfigRow[] {
  const { tlsCert, controlSignatures = tlsCert === undefined ? "accept" : "require" } = loaded.values;
  const values: Readonly<Record<string, unknown>> = { ...loaded.values, controlSignatures };
  return settingsOf(loaded.kind).map(({ key }) => {
    const value = values[key];
    return { key, value: value === undefined ? "" : shown(key, value), origin: loaded.origins[key] ?? "default" };
  });
}

const DURATIONS: ReadonlySet<string> = new Set([
  "downAfter",
  "shutdownTimeout",
  "balanceWindowLength",
  "removeDownAfter",
]);

function shown(key: string, value: unknown): string {
  if (key === "removeDownAfter" && value === 0) return "off";
  if (DURATIONS.has(key) && typeof value === "number") return exactDurationText(value);
  return typeof value === "string" && !SECRET_SETTINGS.has(key) ? value : formatMaskedValue(key, value);
}
