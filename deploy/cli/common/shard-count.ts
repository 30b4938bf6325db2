/** The value of `--shards` for a keyspace. */
import { invalidArgument } from "../../../shared/input/arguments.js";
import { SHARDS_PER_KEYSPACE_MAX } from "../../server/names.js";

/** Parses `--shards`. Returns undefined if the flag is not given. Throws DL_ERR_INVALID_ARGUMENT. */
export function parseShardsFlag(flag: unknown): number | "auto" | undefined {
  if (flag === undefined || flag === "auto") return flag;
  const count = Number(flag);
  if (/^\d+$/.test(String(flag)) && count >= 1 && count <= SHARDS_PER_KEYSPACE_MAX) return count;
  throw invalidArgument(`shards is ${JSON.stringify(flag)}, expected 1 to ${SHARDS_PER_KEYSPACE_MAX} or auto`);
}
