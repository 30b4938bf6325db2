/**
 * Assertions, which are always enabled. A failed assertion is a bug in Drumline. Invalid input must not make an
 * assertion fail. Instead, input is validated, and invalid input is answered with an OpError.
 *
 * The message of an assertion is a constant, so that an assertion that holds costs only its comparison. To name a value
 * in the message, throw an AssertionError inside an `if`.
 */
export class AssertionError extends Error {
  override readonly name = "AssertionError";

  constructor(message: string) {
    // Logs and reports often show only the message. An operator must not mistake it for a fault of the disk or the app.
    super(`assertion failed (a bug in Drumline): ${message}`);
  }
}

export function assert(condition: boolean, message: string): asserts condition {
  if (!condition) throw new AssertionError(message);
}

/** Asserts that `value` is defined, and returns it. Use it where an invariant guarantees that the value exists. */
export function defined<T>(value: T | undefined, message: string): T {
  if (value === undefined) throw new AssertionError(message);
  return value;
}

/** For the `default` branch of a `switch` over a union. It does not compile if a member of the union is missing. */
export function assertNever(value: never): never {
  throw new AssertionError(`unexpected value: ${JSON.stringify(value)}`);
}
