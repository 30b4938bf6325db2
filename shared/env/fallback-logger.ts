/**
 * The logger that is used if the application has not passed its own. It prints to stderr the lines that would otherwise
 * go unseen: errors, and warnings about a single object or method. It discards all other lines.
 */
import { stackOf } from "../text/thrown.js";
import { type Logger, silentLogger } from "./env.js";
import { LogRateLimiter } from "./log-rate-limiter.js";

const PERIOD_MS = 60_000;
/** A call that blocks the process for this long can cause elections and timeouts. */
const HARMFUL_RUN_MS = 1_000;
const FALLBACK = Symbol("fallback");

/** True if the application has not passed a logger, so that `logger` is the silent logger or the fallback logger. */
export function isDefaultLogger(logger: Logger): boolean {
  return logger === silentLogger || FALLBACK in logger;
}

/** Creates the fallback logger. It writes through `console`, which ignores a closed stderr. */
export function createFallbackLogger(
  now: () => number,
  // biome-ignore lint/suspicious/noConsole: the application has given no logger
  write = (text: string): void => console.error("%s", text),
): Logger {
  const budget = new LogRateLimiter(PERIOD_MS);
  const print = ({ err, text, stack = stackOf(err), ...facts }: Record<string, unknown>, message: string): void => {
    const frames = String(stack).match(/(?<=^ *)at .*/gm) ?? [];
    const leftOut = budget.take(`${message} ${facts["method"] ?? facts["command"]} ${frames[0]}`, now());
    if (leftOut === undefined) return;
    if (leftOut > 0) facts["leftOut"] = leftOut + Number(facts["leftOut"] ?? 0);
    const shown = Object.entries(facts).flatMap(([name, value]) =>
      value === undefined ? [] : `${name}=${typeof value === "bigint" ? value : JSON.stringify(value)}`,
    );
    const head = `drumline: ${message}${shown.length === 0 ? "" : ` (${shown.join(", ")})`}`;
    write([head, ...(text ? [`  ${text}`] : []), ...frames.map((frame) => `    ${frame}`)].map(printable).join("\n"));
  };
  const withFields = (common: object): Logger & { readonly [FALLBACK]: true } => ({
    ...silentLogger,
    [FALLBACK]: true,
    warn(fields, message) {
      if ("runMs" in fields) {
        // Leave out the object's key: keys are often email addresses, and this call was only slow and has not failed.
        if (Number(fields.runMs) >= HARMFUL_RUN_MS) print({ ...common, ...fields, key: undefined }, message);
      } else if ("method" in fields || "key" in fields) print({ ...common, ...fields }, message);
    },
    error: (fields, message) => print({ ...common, ...fields }, message),
    child: (fields) => withFields({ ...common, ...fields }),
  });
  return withFields({});
}

/**
 * Escapes control characters. A log line can contain object keys and error messages that a remote caller has chosen.
 * The caller must not be able to control the terminal through those strings.
 */
function printable(line: string): string {
  return line.replace(/\p{Cc}/gu, (char) => `\\x${char.charCodeAt(0).toString(16).padStart(2, "0")}`);
}
