/**
 * Recognizes the product's failed assertions. A host handles one like a broken disk: it stops the log or fences the
 * replica, and the cluster repairs that. The simulators expect such faults, so they must look for assertions by name.
 */
import { AssertionError } from "../../shared/assert.js";
import { type Logger, silentLogger } from "../../shared/env/env.js";

const PREFIX = new AssertionError("").message;

/** `text` is the message of an error, or the fault of a replica. */
export function reportsAssertion(text: string): boolean {
  return text.includes(PREFIX);
}

/** Returns a silent logger that passes on each failed assertion that is logged as a warning or an error. */
export function assertionLogger(onAssertion: (text: string) => void): Logger {
  const check = (fields: object): void => {
    for (const value of Object.values(fields))
      if (typeof value === "string" && reportsAssertion(value)) onAssertion(value);
  };
  const logger: Logger = { ...silentLogger, warn: check, error: check, child: () => logger };
  return logger;
}
