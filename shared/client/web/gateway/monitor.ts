/**
 * The counters and warnings of one gateway, which `attach` creates to serve browser clients. Warnings are rate-limited,
 * so that no client can flood the log.
 */
import type { Env, Logger } from "../../../env/env.js";
import { createOncePerMinuteLogLimiter } from "../../../env/log-rate-limiter.js";

/**
 * The statistics of one `attach` gateway about its browser clients (pages). `pages`, `watches` and `upstreams` are
 * current values. All other fields are counters, which only rise.
 */
export interface PageStats {
  /** Open connections. */
  pages: number;
  /** Open watches and `follow` loops of browser clients. */
  watches: number;
  /** The watches that the gateway has open on the hosts, to serve the watches and `follow` loops of browser clients. */
  upstreams: number;
  /** Calls that browser clients have sent. */
  calls: number;
  /** Calls, watches and `follow` loops that ended with an error, by error code. A `Refusal` is not an error. */
  failures: Record<string, number>;
  /**
   * Connections that were not accepted, by cause. The cause `authenticate` means that the application's `authenticate`
   * function threw or hung.
   */
  refused: Record<"origin" | "protocol" | "login" | "authenticate" | "connectionsPerCaller", number>;
  /** Connections that the server has closed, by the limit that they exceeded or another reason. */
  cutOff: Record<
    "messageBytes" | "messagesPerSecond" | "openCalls" | "unreadBytes" | "malformed" | "silent" | "login",
    number
  >;
}

/** Keeps the counters of one gateway, and logs its rate-limited warnings. */
export class GatewayMonitor {
  readonly stats: PageStats = {
    pages: 0,
    watches: 0,
    upstreams: 0,
    calls: 0,
    failures: {},
    refused: { origin: 0, protocol: 0, login: 0, authenticate: 0, connectionsPerCaller: 0 },
    cutOff: { messageBytes: 0, messagesPerSecond: 0, openCalls: 0, unreadBytes: 0, malformed: 0, silent: 0, login: 0 },
  };
  readonly #logger: Pick<Logger, "warn">;
  readonly #mayLog: (kind: string) => boolean;

  constructor(logger: Pick<Logger, "warn">, { now }: Pick<Env, "now">) {
    this.#logger = logger;
    this.#mayLog = createOncePerMinuteLogLimiter(now);
  }

  /**
   * Logs a warning, at most once a minute for each distinct `message`. Put text from a client in `fields`, never in
   * `message`, where it would defeat the rate limit.
   */
  warn(message: string, fields: object): void {
    if (this.#mayLog(message)) this.#logger.warn(fields, message);
  }
}
