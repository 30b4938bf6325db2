/** Checks the string with which a call names its shard. */
import { LIMITS } from "../limits.js";
import { describeMismatch, invalidArgument } from "./arguments.js";

/** Throws DL_ERR_INVALID_ARGUMENT for an empty or overlong name, and for an id that was not converted to a number. */
export function checkShardName(name: string): void {
  if (name.length > LIMITS.wireNameCharsMax)
    throw invalidArgument(
      `the shard's name has ${name.length} characters, expected at most ${LIMITS.wireNameCharsMax}`,
    );
  if (/^\d*$/.test(name)) throw invalidArgument(describeMismatch("shard", name, "a name, or an id as a number"));
}
