/**
 * Logger of the command-line programs: one JSON line per event on stderr, because stdout is for results. The library
 * itself logs nothing unless the application passes a logger.
 */
import { type DestinationStream, destination, type Logger as PinoInstance, pino, stdTimeFunctions } from "pino";
import { escapeJsonForDisplay } from "../../../shared/codec/json-text.js";
import type { Logger } from "../../../shared/env/env.js";

export type LogLevel = "debug" | "info" | "warn" | "error";

/** Names of fields with secrets. They are masked at the top level and one level deeper. */
const SECRET_FIELDS = ["password", "token", "seed", "natsPassword", "natsToken"];

export interface PinoLoggerOptions {
  readonly level: LogLevel;
  /** Added to every line, such as the name of the process. */
  readonly fields?: object;
  /**
   * Receives complete lines. Default: stderr, written synchronously, so that the last line before a crash is not lost.
   */
  readonly stream?: DestinationStream;
}

export function createPinoLogger(options: PinoLoggerOptions): Logger {
  const stream = options.stream ?? destination({ dest: 2, sync: true });
  const settings = {
    level: options.level,
    base: { ...options.fields },
    timestamp: stdTimeFunctions.isoTime,
    formatters: { level: (label: string) => ({ level: label }) },
    hooks: { streamWrite: escapeJsonForDisplay },
    redact: { paths: SECRET_FIELDS.flatMap((field) => [field, `*.${field}`]), censor: "***" },
  };
  return adapt(pino(settings, stream));
}

function adapt(instance: PinoInstance): Logger {
  return {
    debug: (fields, message) => instance.debug(fields, message),
    info: (fields, message) => instance.info(fields, message),
    warn: (fields, message) => instance.warn(fields, message),
    error: (fields, message) => instance.error(fields, message),
    child: (fields) => adapt(instance.child(fields)),
  };
}
