/** The options of `open`, and their checks. */

import { resolve } from "node:path";
import { isDeepStrictEqual } from "node:util";
import { findTlsFiles } from "../../shared/config/tls-directory.js";
import { findUnexpandedPath } from "../../shared/config/unexpanded.js";
import type { Logger } from "../../shared/env/env.js";
import type { ErrorHandler } from "../../shared/env/error-tracker.js";
import { invalidConfig } from "../../shared/input/arguments.js";
import {
  type ConfigRule,
  type ConfigRules,
  findProblems,
  hasMethods,
  integerBetween,
  required,
} from "../../shared/input/config-rules.js";
import { ANY, BOOLEAN, either, FUNCTION, oneOf, rule } from "../../shared/input/option-table.js";
import { isObject } from "../../shared/kinds.js";
import { isObjectDefinition, type ObjectDefinition } from "../../shared/objects/define.js";
import type { ObjectStorage } from "../../shared/types/storage.js";
import { CHANGE_LOG_SIZE_HINT, parseChangeLogSize } from "./change-log.js";
import { SHARDS_PER_KEYSPACE_MAX } from "./names.js";
import { SINGLE_PROCESS_DEFAULTS, type SingleProcessSettings } from "./settings.js";

/** Options of `open` that are settings of `drumline serve`, too, with the same names and meanings. */
export interface OpenSettings {
  /**
   * Opens TCP ports: `ports + 1` for the API that `connect` uses, `ports + 2` for the dashboard and metrics, and
   * `ports + 3` for the admin API. 0 = any free ports. Default: none.
   */
  readonly ports?: number | undefined;
  /** Name or address under which others reach the ports. Default 127.0.0.1. */
  readonly host?: string | undefined;
  /** Address to bind the ports to, if it differs from `host`. */
  readonly listenHost?: string | undefined;
  /** Port on which objects are called over HTTP with JSON; 0 = any. Default: none. */
  readonly objectsPort?: number | undefined;
  /** Additional host names to accept on `objectsPort`, such as a proxy's. */
  readonly objectsHosts?: readonly string[] | undefined;
  /** Origins of the web pages that may call `objectsPort`. */
  readonly objectsOrigins?: readonly string[] | undefined;
  /**
   * If true, the dashboard shows the keys of the busiest objects. The dashboard has no login. Needs `ports`. Default
   * false.
   */
  readonly objectsShowKeys?: boolean | undefined;
  /** Number of effects that run concurrently. Default 1,024. */
  readonly objectsEffects?: number | undefined;
  /**
   * Maximum number of effects with the same type and name that run concurrently. The effects of a single object may use
   * an eighth of this number. Default 256.
   */
  readonly objectsEffectsEach?: number | undefined;
  /**
   * Turns mutual TLS on. The value is the directory that `drumline certificates` has created, or its subdirectory for
   * `host`. Needs `ports`.
   */
  readonly tlsDir?: string | undefined;
  /**
   * Lets the ports listen beyond loopback without `tlsDir`. Whoever reaches them then has full access. Default false.
   */
  readonly insecure?: boolean | undefined;
  /**
   * `host:port` of health checks, metrics and the dashboard. With `tlsDir`, only this option publishes the dashboard
   * beyond loopback. Default: `host` and `ports + 2`.
   */
  readonly httpAddress?: string | undefined;
  /** File of tokens for callers without a certificate. Needs TLS. */
  readonly tokenFile?: string | undefined;
  /** Absolute path of a directory for scheduled backups. Default: none are made. */
  readonly backupDir?: string | undefined;
  /** When backups are made: a cron expression in local time. Default "0 3 * * *". */
  readonly backupSchedule?: string | undefined;
  /** Number of backups to keep. Default 7. */
  readonly backupKeep?: number | undefined;
  /** Time between two background checks of the stored data against its checksums, or "off". Default "7d". */
  readonly dataCheckInterval?: string | undefined;
}

/** What `open` runs, and where it keeps the data. */
export interface OpenDeploymentOptions extends OpenSettings {
  /** The definitions of all types of objects. */
  readonly objects: readonly ObjectDefinition[];
  /** Directory for all data. It is created if it is missing. Only one process can use it at a time. */
  readonly data: string;
  /**
   * If true and this process already has the directory open, `open` resolves to the running deployment. That deployment
   * runs these `objects` from then on. This option is for frameworks that evaluate a module again after an edit.
   * Default false.
   */
  readonly reuse?: boolean | undefined;
  /**
   * Number of shards at the first start, 1 to 1,024. With "auto" there is one shard at first, and shards are split as
   * data and hosts are added. "auto" also works for an existing directory. Default 12.
   */
  readonly shards?: number | "auto" | undefined;
  /**
   * Whether the objects are kept in memory or on disk. In both cases, every change is also written to the Raft log on
   * disk. The choice is fixed at the first start. Default "memory".
   */
  readonly storage?: ObjectStorage | undefined;
  /**
   * Keeps a log of which objects and rows have changed, for `changes`. `true` turns it on with 4 MiB for each shard. A
   * size such as "64MiB", or a number of bytes, sets the size limit for each shard, and `false` turns the log off.
   * Default: the log keeps its current setting, which is initially off.
   */
  readonly changeLog?: boolean | number | string | undefined;
  /**
   * Time limit of a command or query, in milliseconds. If the limit is exceeded, the whole process is killed, including
   * the application. The process's last line on stderr names the command. 0 turns the limit off. Default 10,000, and 0
   * under a debugger.
   */
  readonly commandLimitMs?: number | undefined;
  /**
   * Tells callers the text of exceptions in commands and queries. Default: true if no TCP port is opened, or if
   * NODE_ENV is "development".
   */
  readonly showErrors?: boolean | undefined;
  /**
   * Time in milliseconds for which `close` lets running effects finish. Then their signals abort, and they run again
   * after the next `open`. Default 10,000.
   */
  readonly effectsFinishMs?: number | undefined;
  /** Time limit of each call, in milliseconds. Default 10,000. */
  readonly timeoutMs?: number | undefined;
  /**
   * Receives the log messages of the master and the host. You can pass a pino logger. Default: errors that no caller
   * receives are printed on stderr.
   */
  readonly logger?: Logger | undefined;
  /** Receives the errors of commands, queries, tasks and effects, and also errors that effects leave unhandled. */
  readonly onError?: ErrorHandler | undefined;
  /**
   * Called when the data cannot be written any more; all calls fail from then on. Default: the error is thrown as an
   * uncaught exception, which ends the process.
   */
  readonly onFatal?: ((error: unknown) => void) | undefined;
}

function needing(...needs: readonly (keyof OpenSettings)[]): ConfigRule {
  return { ...ANY, needs };
}

/** The schemas of shared/config/schema.ts check the values of these options. */
const SETTINGS: ConfigRules<OpenSettings> = {
  ports: ANY,
  host: needing("ports", "objectsPort"),
  listenHost: needing("ports", "objectsPort"),
  objectsPort: ANY,
  objectsHosts: needing("objectsPort"),
  objectsOrigins: needing("objectsPort"),
  objectsShowKeys: needing("ports"),
  objectsEffects: ANY,
  objectsEffectsEach: ANY,
  dataCheckInterval: ANY,
  tlsDir: needing("ports"),
  insecure: ANY,
  httpAddress: ANY,
  tokenFile: needing("tlsDir"),
  backupDir: ANY,
  backupSchedule: needing("backupDir"),
  backupKeep: needing("backupDir"),
};
const TIMER_MS_MAX = 2 ** 31 - 1;
const LOGGER_METHODS = ["debug", "info", "warn", "error", "child"];
const RULES: ConfigRules<OpenDeploymentOptions> = {
  ...SETTINGS,
  objects: required(
    rule(
      "an array of one or more definitions made by defineObject",
      (list) => Array.isArray(list) && list.length > 0 && list.every(isObjectDefinition),
    ),
  ),
  data: required(
    rule("the path of a directory", (path) => typeof path === "string" && /^[^\0]*[^\s\0][^\0]*$/.test(path)),
  ),
  reuse: BOOLEAN,
  shards: either(integerBetween(1, SHARDS_PER_KEYSPACE_MAX), oneOf("auto")),
  storage: oneOf("disk", "memory"),
  changeLog: rule(`true, false, or ${CHANGE_LOG_SIZE_HINT}`, (size) => parseChangeLogSize(size) !== undefined),
  commandLimitMs: integerBetween(0, TIMER_MS_MAX),
  effectsFinishMs: integerBetween(0, TIMER_MS_MAX),
  showErrors: BOOLEAN,
  timeoutMs: integerBetween(1, TIMER_MS_MAX),
  logger: rule(`an object with the methods ${LOGGER_METHODS.join(", ")}`, (logger) =>
    hasMethods(logger, LOGGER_METHODS),
  ),
  onError: FUNCTION,
  onFatal: FUNCTION,
};

/**
 * Checks the options, and resolves to those that are settings. Rejects with DL_ERR_INVALID_CONFIG, which lists all
 * problems.
 */
export async function parseOpenDeploymentOptions(options: OpenDeploymentOptions): Promise<SingleProcessSettings> {
  if (!isObject(options)) {
    throw invalidConfig('open needs options: open({ objects: [Account], data: "./data" })');
  }
  const show = (value: unknown): string => (value === undefined ? "missing" : shown(value));
  const problems = findProblems("open", RULES, options, show).map(({ text }) => text);
  const settings: Record<string, unknown> = {};
  const given = Object.keys(SETTINGS).filter((key) => Reflect.get(options, key) !== undefined);
  // Load the schemas only if needed, because loading them takes a tenth of the start-up time.
  const { SCHEMAS } = given.length > 0 ? await import("../../shared/config/schema.js") : { SCHEMAS: undefined };
  for (const [key, schema] of Object.entries({ ...SCHEMAS?.master.shape, ...SCHEMAS?.nodehost.shape })) {
    if (!given.includes(key)) continue;
    const value: unknown = Reflect.get(options, key);
    const { data, error } = schema.safeParse(value);
    const problem = error === undefined ? typeProblemOf(key, value, data) : error.issues[0]?.message;
    if (problem === undefined) settings[key] = data;
    else problems.push(`${key} is ${shown(value)}, ${problem}`);
  }
  for (const key of ["data", "backupDir"] as const) {
    const mistake = typeof options[key] === "string" ? findUnexpandedPath(options[key]) : undefined;
    if (mistake !== undefined) problems.push(`${key} is ${shown(options[key])}, ${mistake}`);
  }
  if (problems.length > 0) throw invalidConfig(problems.join("; "));
  const { tlsDir, host = SINGLE_PROCESS_DEFAULTS.host } = options;
  // Absolute paths, because the application may change its working directory.
  const files = tlsDir === undefined ? {} : findTlsFiles(resolve(tlsDir), host);
  const tokenFile = options.tokenFile && resolve(options.tokenFile);
  return { ...settings, ...files, tokenFile, data: resolve(options.data) };
}

/**
 * Lists the options that differ between the first `open` and a later one, but cannot change while a deployment runs.
 */
export function changedImmutableOptions(first: OpenDeploymentOptions, later: OpenDeploymentOptions): string[] {
  return (Object.keys(RULES) as (keyof OpenDeploymentOptions)[]).filter((key) => {
    if (key === "objects" || key === "data" || key === "reuse" || key === "onFatal") return false;
    if (key === "onError") return first.onError === undefined && later.onError !== undefined;
    // Compare only whether there is a logger, because each evaluation of the application's module creates a new logger.
    if (key === "logger") return (first.logger === undefined) !== (later.logger === undefined);
    return !isDeepStrictEqual(first[key], later[key]);
  });
}

/** The schemas also read flags and environment variables, so they convert strings. An option must have its own type. */
function typeProblemOf(key: string, value: unknown, parsed: unknown): string | undefined {
  // A duration is a string that is parsed to a number.
  if (typeof value === typeof parsed || key === "dataCheckInterval") return undefined;
  if (typeof parsed === "boolean") return "expected true or false";
  return typeof parsed === "number" ? "expected a number: convert it with Number()" : undefined;
}

function shown(value: unknown): string {
  if (typeof value === "string") return JSON.stringify(value);
  if (Array.isArray(value))
    return `[${value.map((item) => (isObjectDefinition(item) ? item.name : shown(item))).join(", ")}]`;
  return value !== null && typeof value === "object"
    ? "an object"
    : typeof value === "function"
      ? "a function"
      : String(value);
}
