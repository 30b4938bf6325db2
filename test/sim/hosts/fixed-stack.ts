/**
 * Gives a constant stack trace to an error that a simulated application throws. Hosts write the stack trace of a failed
 * task or effect to the log. A real stack trace contains paths and line numbers, so the run of a seed would depend on
 * where the repository is checked out, and on edits to comments.
 */
export function withFixedStack(error: Error): Error {
  return Object.assign(error, { stack: `${error.name}: ${error.message}\n    at application (app.js:1:1)` });
}
