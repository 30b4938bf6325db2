/** The options of `attach`, and their checks. */

import type { IncomingMessage } from "node:http";
import type { Logger } from "../../../env/env.js";
import { invalidArgument } from "../../../input/arguments.js";
import { ANY, nested, OptionTable, rule, STRINGS } from "../../../input/option-table.js";
import { ORIGIN_FORMAT_HINT, parseOrigin } from "../../../input/origins.js";
import { isObjectDefinition, type ObjectDefinition } from "../../../objects/define.js";

/**
 * The limits of one connection of a browser client, such as an open web page. The client obeys the first three
 * automatically.
 */
export interface PageLimits {
  /**
   * The maximum size of one message from the client. A call is one message, so this limits the size of its arguments.
   * Default 1 MiB.
   */
  readonly messageBytes: number;
  /**
   * The rate limit, which allows bursts of up to five seconds' worth of messages. Each message counts as one, plus one
   * for each 16 KiB of its size. Default 100.
   */
  readonly messagesPerSecond: number;
  /** The maximum number of unanswered calls. Default 64. */
  readonly openCalls: number;
  /** The maximum number of open watches and `follow` loops. Opening more fails with DL_ERR_SYSTEM_BUSY. Default 64. */
  readonly watches: number;
  /**
   * The limit on the bytes of replies that wait in this server's memory because the client does not read them.
   * Default 8 MiB.
   */
  readonly unreadBytes: number;
  /** Connections of one user to this server. Default 100. */
  readonly connectionsPerCaller: number;
}

/** What `authenticate` returns: the name of the user, or nothing for a request without a login. */
export type Login = string | undefined | null | false;

/** What browser clients may call through `attach`, and how their users are identified. */
export interface AttachOptions {
  /** Path of the WebSocket, such as "/objects". The client's script is served below it, as `client.js`. */
  readonly path: string;
  /** The types that browser clients may call. Each needs `authorize`. */
  readonly types: readonly ObjectDefinition[];
  /**
   * Returns the name that objects see as `caller`. If it returns no name, or throws a `Refusal`, the client is refused.
   * After any other exception, the client tries again. For as long as the connection is open, `authenticate` is called
   * again with the same request, every `recheckMs`.
   */
  readonly authenticate: (request: IncomingMessage) => Login | PromiseLike<Login>;
  /** Origins whose pages may connect besides the server's own, such as `https://app.example`. */
  readonly origins?: readonly string[] | undefined;
  /** Limits that differ from the defaults. */
  readonly limits?: Partial<PageLimits> | undefined;
  /** Interval at which `authenticate` is called again, in milliseconds. Default 60,000. */
  readonly recheckMs?: number | undefined;
  /** Interval of heartbeats in milliseconds. Keep it below the idle timeout of a proxy. Default 15,000. */
  readonly heartbeatMs?: number | undefined;
  /**
   * Receives warnings, at most one per minute for each kind of failure. You can pass a pino logger. Default: process
   * warnings.
   */
  readonly logger?: Pick<Logger, "warn"> | undefined;
}

/** The validated options of `attach`, with the defaults filled in. */
export interface GatewaySettings extends Pick<AttachOptions, "path" | "authenticate"> {
  readonly types: ReadonlyMap<string, ObjectDefinition>;
  readonly origins: readonly string[];
  readonly limits: PageLimits;
  readonly recheckMs: number;
  readonly heartbeatMs: number;
  readonly logger: Pick<Logger, "warn">;
}

const LIMITS: PageLimits = {
  messageBytes: 1024 * 1024,
  messagesPerSecond: 100,
  openCalls: 64,
  watches: 64,
  unreadBytes: 8 * 1024 * 1024,
  // `connectionsPerCaller` × `watches` (100 × 64 = 6,400) is the most watches that one user can open through one web
  // server. That stays below a host's limit of watches.
  connectionsPerCaller: 100,
};
/**
 * The upper limit of every numeric option. Timers and the package `ws` take 32-bit numbers. The limit is lower than
 * that, because the browser client sets a timer to 2.5 times the heartbeat interval, which must also fit in 32 bits.
 */
const NUMBER_MAX = 2 ** 29;
const COUNT = rule(
  `a whole number from 1 to ${NUMBER_MAX}`,
  (n) => Number.isInteger(n) && Number(n) >= 1 && Number(n) <= NUMBER_MAX,
);
const OPTIONS = new OptionTable<AttachOptions>({
  path: ANY,
  types: ANY,
  authenticate: ANY,
  origins: STRINGS,
  limits: nested<PageLimits>({
    messageBytes: COUNT,
    messagesPerSecond: COUNT,
    openCalls: COUNT,
    watches: COUNT,
    unreadBytes: COUNT,
    connectionsPerCaller: COUNT,
  }),
  recheckMs: COUNT,
  heartbeatMs: COUNT,
  logger: rule("an object with the method warn", (logger) => typeof Object(logger).warn === "function"),
});

const processWarnings: Pick<Logger, "warn"> = {
  warn: (fields, message) => process.emitWarning(`${message} ${JSON.stringify(fields)}`, "DrumlineWarning"),
};

/** Checks the options of `attach`, and fills in the defaults. Throws DL_ERR_INVALID_ARGUMENT. */
export function settingsOf(options: AttachOptions): GatewaySettings {
  OPTIONS.require("attach", options);
  const { path, authenticate, origins = [], limits = {}, logger = processWarnings } = options;
  const { recheckMs = 60_000, heartbeatMs = 15_000 } = options;
  if (typeof path !== "string" || !/^\/(?!\/)[^?#\\]*$/.test(path)) {
    throw invalidArgument(`path of attach is ${JSON.stringify(path)}, expected one such as "/objects"`);
  }
  if (typeof authenticate !== "function") {
    throw invalidArgument("attach needs authenticate, a function that returns the name of the user of a request");
  }
  const given = Object.entries(limits).filter(([, n]) => n !== undefined);
  return {
    // Percent-encoded, as a browser sends it.
    path: new URL(path, "http://server").pathname,
    types: typesOf(options.types),
    origins: origins.map(originOf),
    limits: { ...LIMITS, ...Object.fromEntries(given) },
    authenticate,
    recheckMs,
    heartbeatMs,
    logger,
  };
}

function typesOf(types: unknown): GatewaySettings["types"] {
  if (!Array.isArray(types) || types.length === 0 || !types.every(isObjectDefinition)) {
    throw invalidArgument("types of attach must be a list of definitions, such as [Room]");
  }
  const open = types.find(({ authorize }) => authorize === undefined);
  if (open === undefined) return new Map(types.map((type) => [type.name, type]));
  throw invalidArgument(
    `${open.name} has no authorize, so every user could call all its objects: add one to its definition`,
  );
}

function originOf(text: unknown): string {
  const origin = typeof text === "string" ? parseOrigin(text) : undefined;
  if (origin === undefined)
    throw invalidArgument(`origins of attach has ${JSON.stringify(text)}, expected ${ORIGIN_FORMAT_HINT}`);
  return origin;
}
