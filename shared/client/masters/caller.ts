/** The name of the person who makes a change, for the masters' history. It is not verified. */
import { hostname, userInfo } from "node:os";

/** Returns user and machine, such as "ann@ops1". */
export function callerName(): string {
  return `${userName()}@${hostname()}`;
}

function userName(): string {
  try {
    return userInfo().username;
  } catch {
    // The user id has no name, as in many containers.
    return `uid ${process.getuid?.() ?? "?"}`;
  }
}
