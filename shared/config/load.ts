/**
 * Loads the configuration of a process. Precedence: flags, DRUMLINE_* variables, YAML file, defaults. All problems,
 * including unknown keys, are reported in one DL_ERR_INVALID_CONFIG with their origins. The file may contain settings
 * of both masters and NodeHosts, so that both kinds of process can share it.
 */

import * as yaml from "yaml";
import { OpError } from "../errors.js";
import { parseHostPort } from "../input/host-port.js";
import { findNatsLoginConflicts } from "../input/nats-login.js";
import { closestSpelling } from "../input/nearest.js";
import { type ConfigFile, parseConfigEntries } from "./file.js";
import { findSettingMistake } from "./mistakes.js";
import { findPasteMistake } from "./pasted-text.js";
import { findDataLeftBehind } from "./paths.js";
import {
  type ConfigByProcessKind,
  NON_EMPTY_SETTINGS,
  PORT_OFFSETS,
  type ProcessKind,
  SCHEMAS,
  settingsOf,
} from "./schema.js";
import { formatMaskedValue } from "./secrets.js";
import { deriveControlPlaneTiming, findControlPlaneTimingProblems } from "./timing.js";
import { findTlsFiles } from "./tls-directory.js";
import { collectConfigWarnings, type WrittenSetting } from "./warnings.js";

/** The inputs from which the settings of a process are read: flags, environment variables and the file. */
export interface ConfigSources {
  /** The parsed command-line flags, keyed by setting. A value is undefined if its flag was not given. */
  readonly flags: Readonly<Record<string, unknown>>;
  readonly env: Readonly<Record<string, string | undefined>>;
  readonly file: ConfigFile | undefined;
}

/** The validated settings of a process, with the origin of each value. */
export interface LoadedConfig<Kind extends ProcessKind> {
  readonly kind: Kind;
  readonly values: ConfigByProcessKind[Kind];
  /** Origin of each value: "--wal-dir", "DRUMLINE_WAL_DIR", the path of the file, or "default". */
  readonly origins: Readonly<Record<string, string>>;
  /** One line for each setting that is unnecessary or unwise, but harmless. */
  readonly warnings: readonly string[];
}

/** Thrown if the settings are invalid. Its message lists all problems. */
export class ConfigError extends OpError {
  /** Required settings that have no value. */
  readonly missing: readonly string[];

  constructor(problems: readonly string[], missing: readonly string[]) {
    super("DL_ERR_INVALID_CONFIG", [...new Set(problems)].join("; "));
    this.missing = missing;
  }
}

/** Merges and validates the settings for one kind of process. Throws a ConfigError that lists all problems. */
export function loadConfig<Kind extends ProcessKind>(kind: Kind, sources: ConfigSources): LoadedConfig<Kind> {
  const problems: string[] = [];
  const raw: Record<string, unknown> = {};
  const entries = new Map<string, WrittenSetting>();
  const origins: Record<string, string> = {};
  const layers = [flagLayer(sources.flags), envLayer(sources.env, problems), fileLayer(sources.file, problems)];
  for (const { key } of settingsOf(kind)) {
    const found = layers.map((layer) => layer.get(key)).find((entry) => entry !== undefined);
    origins[key] = found?.origin ?? "default";
    if (found === undefined) continue;
    raw[key] = found.value;
    entries.set(key, found);
  }
  const parsed = SCHEMAS[kind].safeParse(raw);
  const missing: string[] = [];
  for (const issue of parsed.error?.issues ?? []) {
    const key = String(issue.path[0]);
    if (!entries.has(key)) missing.push(key);
    problems.push(describeProblem(key, entries.get(key), issue.message));
  }
  if (parsed.data !== undefined) {
    for (const [key, found] of entries) {
      const mistake =
        findSettingMistake(kind, key, parsed.data, found.origin in sources.env) ??
        findDataLeftBehind(key, found.written, found.value);
      if (mistake !== undefined) problems.push(describeProblem(key, found, mistake));
    }
    addTlsFiles(parsed.data, origins);
    problems.push(...mismatches(parsed.data));
    if (lacksPorts(parsed.data)) missing.push("ports");
  }
  if (sources.file === undefined && missing.includes("deploymentId")) {
    problems.push("there is no drumline.yaml here: `drumline init` makes one, --config names another file");
  }
  if (parsed.data === undefined || problems.length > 0) {
    const mistake = sources.file && findPasteMistake(sources.file.text);
    if (mistake !== undefined) problems.unshift(`${sources.file?.path}, ${mistake}`);
    throw new ConfigError(problems, missing);
  }
  const warnings = [
    ...collectConfigWarnings(kind, parsed.data, origins, entries),
    ...ofOtherKind(kind, layers, origins),
  ];
  return { kind, values: parsed.data as ConfigByProcessKind[Kind], origins, warnings };
}

/** Sets each of `tlsCa`, `tlsCert` and `tlsKey` to its file in `tlsDir`, unless that setting was given explicitly. */
function addTlsFiles(config: ConfigByProcessKind[ProcessKind], origins: Record<string, string>): void {
  const missing = (["tlsCa", "tlsCert", "tlsKey"] as const).filter((key) => config[key] === undefined);
  if (config.tlsDir === undefined || missing.length === 0) return;
  const files = findTlsFiles(config.tlsDir, parseHostPort(config.raftAddress ?? "")?.host ?? config.host);
  for (const key of missing) {
    config[key] = files[key];
    origins[key] = origins["tlsDir"] ?? "default";
  }
}

/**
 * Returns warnings for flags and environment variables that are meant for a host but were given to a master, or the
 * reverse. Such settings in the file cause no warning, because masters and hosts share the file.
 */
function ofOtherKind(kind: ProcessKind, layers: readonly Layer[], origins: object): string[] {
  const other = kind === "master" ? "hosts" : "masters";
  return layers
    .flatMap((layer) => [...layer])
    .filter(([key, { place }]) => place === undefined && !(key in origins))
    .map(([key, { origin }]) => `${key} (from ${origin}) has no effect on a ${kind}: it is a setting of ${other}`);
}

type Layer = ReadonlyMap<string, WrittenSetting>;

function flagLayer(flags: Readonly<Record<string, unknown>>): Layer {
  const layer = new Map<string, WrittenSetting>();
  for (const { key, flag } of allSettings()) {
    if (flags[key] !== undefined) layer.set(key, { value: flags[key], origin: flag });
  }
  return layer;
}

/** DRUMLINE_* variables that are not settings of a process: the CLI reads them itself, or they are test switches. */
const OTHER_ENV = /^DRUMLINE_(CONFIG|MASTER|TOKEN|JSON|TEST_.*)$/;

/**
 * True for variables that Kubernetes sets for a Service whose name begins with "drumline". They look like settings, but
 * must not be reported as unknown settings. A name that just ends in `_PORT` counts only if its value is a URL, as
 * Kubernetes writes it. With a plain number as its value, the variable is still reported as a mistake.
 */
function isOfService(name: string, value: string): boolean {
  if (/_SERVICE_(HOST|PORT)(_|$)|_PORT_\d+_(TCP|UDP|SCTP)/.test(name)) return true;
  return name.endsWith("_PORT") && /^\w+:\/\//.test(value);
}

function envLayer(env: Readonly<Record<string, string | undefined>>, problems: string[]): Layer {
  const layer = new Map<string, WrittenSetting>();
  const known = new Map(allSettings().map(({ env: name, key }) => [name, key]));
  for (const [name, value] of Object.entries(env)) {
    if (!name.startsWith("DRUMLINE_") || value === undefined) continue;
    // Skip the address that Kubernetes sets for a Service named `drumline-objects`. Its variable,
    // DRUMLINE_OBJECTS_PORT, collides with the setting `objectsPort`.
    if (name.endsWith("_PORT") && /^(tcp|udp|sctp):\/\//.test(value)) continue;
    const key = known.get(name);
    // Remove the trailing line break that a value may have if it was read from a file.
    if (key !== undefined) layer.set(key, { value: value.replace(/[\r\n]+$/, ""), origin: name });
    else if (!OTHER_ENV.test(name) && !isOfService(name, value)) {
      problems.push(`${name} is not a setting${suggestion(name, [...known.keys()])}`);
    }
  }
  return layer;
}

function fileLayer(file: ConfigFile | undefined, problems: string[]): Layer {
  const layer = new Map<string, WrittenSetting>();
  if (file === undefined) return layer;
  const keys = allSettings().map(({ key }) => key);
  for (const [key, { value, written, line }] of parseConfigEntries(yaml, file)) {
    const place = `${file.path}, line ${line}`;
    if (!keys.includes(key)) problems.push(`${key} in ${place} is not a setting${suggestion(key, keys)}`);
    else if (value !== undefined) layer.set(key, { value, written, origin: file.path, place });
    else if (NON_EMPTY_SETTINGS.has(key))
      problems.push(`${key} in ${place} has no value: give it one, or remove the line`);
  }
  return layer;
}

function allSettings() {
  return [...settingsOf("master"), ...settingsOf("nodehost")];
}

function suggestion(word: string, known: readonly string[]): string {
  const meant = closestSpelling(word, known);
  return meant === undefined ? "" : `, did you mean ${meant}?`;
}

function describeProblem(key: string, found: WrittenSetting | undefined, message: string): string {
  if (found === undefined) return `${key} is missing, ${message}`;
  return `${key} is ${formatMaskedValue(key, found.value)} (from ${found.place ?? found.origin}), ${message}`;
}

function lacksPorts({ ports, raftAddress }: ConfigByProcessKind[ProcessKind]): boolean {
  return ports === undefined && raftAddress === undefined;
}

/** Checks rules that involve several settings. */
function mismatches(c: ConfigByProcessKind[ProcessKind]): string[] {
  const problems = findControlPlaneTimingProblems(deriveControlPlaneTiming(c.downAfter));
  if (c.electionTicks < 2 * c.heartbeatTicks) problems.push("electionTicks must be at least twice heartbeatTicks");
  const tls = [c.tlsCert, c.tlsKey, c.tlsCa].filter((value) => value !== undefined);
  if (tls.length !== 0 && tls.length !== 3)
    problems.push("tlsCert, tlsKey and tlsCa must be used together: give all or none");
  if (c.tokenFile !== undefined && tls.length === 0) problems.push("tokenFile needs tlsCert, tlsKey and tlsCa");
  if (c.controlSignatures === "require" && tls.length === 0) {
    problems.push("controlSignatures: require needs tlsCert, tlsKey and tlsCa");
  }
  problems.push(...findNatsLoginConflicts(c));
  if (lacksPorts(c)) problems.push("ports is missing, or give raftAddress");
  if ("instances" in c && c.instances !== 1) problems.push(...instanceMismatches(c));
  if (new Set(c.masters).size !== (c.masters?.length ?? 0)) problems.push("masters lists an address twice");
  const both = "spareMasters" in c ? c.spareMasters?.find((spare) => c.masters?.includes(spare)) : undefined;
  if (both !== undefined) problems.push(`spareMasters has ${both}, which is in masters`);
  return problems;
}

/**
 * Checks the settings for running several hosts (`instances`) on one machine. All these hosts share the settings, so no
 * setting may be specific to a single host.
 */
function instanceMismatches(c: ConfigByProcessKind["nodehost"]): string[] {
  const problems: string[] = [];
  const { instances, ports, httpAddress } = c;
  for (const key of ["raftAddress", "apiAddress"] as const) {
    if (c[key] === undefined) continue;
    problems.push(`${key} names one host, but instances is ${instances}: give host and ports instead`);
  }
  // An `httpAddress` is allowed if its port is the one derived from `ports`, because the address then only selects the
  // network interface.
  const httpPort = ports === undefined || ports === 0 ? ports : ports + PORT_OFFSETS.http;
  if (httpAddress !== undefined && parseHostPort(httpAddress)?.port !== httpPort) {
    const what = `httpAddress names one host, but instances is ${instances}`;
    problems.push(`${what}: leave it out, or give it the port ${httpPort ?? "that is two above ports"}`);
  }
  if (c.hostId !== undefined) {
    problems.push(`hostId names one host, but instances is ${instances}: leave it out, each host makes its own`);
  }
  return problems;
}
