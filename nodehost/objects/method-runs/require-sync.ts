import { detectThenableAndIgnoreRejection } from "../../../shared/objects/schemas.js";
import { Mistake } from "../drafts/draft-node.js";

/** Returns what the application's function `what` has returned, and throws if that is a promise. */
export function requireSync(value: unknown, what: string): unknown {
  if (!detectThenableAndIgnoreRejection(value)) return value;
  throw new Mistake(`${what} returned a promise, but must be synchronous: do asynchronous work in an effect`);
}
