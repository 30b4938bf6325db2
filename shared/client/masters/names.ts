/**
 * Resolves the names of shards and hosts that people type. The CLI and the client share this code, so that a name means
 * the same everywhere. The error for an empty, unknown or ambiguous name says how to find the right name. This file
 * also determines the user name that the masters record with a change.
 */

import { hostname, userInfo } from "node:os";
import { OpError } from "../../errors.js";
import { describeMismatch, invalidArgument } from "../../input/arguments.js";
import { MASTER_SERVICE, type Method } from "../../wire/index.js";

const HOST_PREFIX_MIN = 4;

/** A function that calls one gRPC method of the masters, and resolves to the reply; see call-sender.ts. */
export type CallMastersFunction = <Sent, Got>(
  method: Method<Sent, unknown, never, Got, false>,
  request: Sent,
) => Promise<Got>;

/** Resolves the id or name of a shard. Throws DL_ERR_INVALID_ARGUMENT or DL_ERR_SHARD_NOT_FOUND. */
export async function lookUpShardId(ask: CallMastersFunction, word: string): Promise<number> {
  const name = word.trim();
  if (name === "")
    throw invalidArgument(describeMismatch("shard", word, "an id or a name; drumline shard list shows both"));
  if (/^\d+$/.test(name)) {
    if (Number.isSafeInteger(Number(name))) return Number(name);
    throw invalidArgument(describeMismatch("shard", name, "an id"));
  }
  const [found] = (await ask(MASTER_SERVICE.listShards, { name })).shards;
  if (typeof found?.shardId === "number") return found.shardId;
  throw new OpError("DL_ERR_SHARD_NOT_FOUND", `no shard has the name ${JSON.stringify(name)}, see drumline shard list`);
}

/**
 * Returns the id of each host in `words`. A word is a host's id, its `name` label, its Raft address, or a unique prefix
 * of its id. The forms in which tables print hosts, `3@1b9d6bcd` and `1b9d6bcd…`, are also accepted. Throws
 * DL_ERR_INVALID_ARGUMENT or DL_ERR_HOST_NOT_FOUND.
 */
export async function lookUpHostIds(ask: CallMastersFunction, words: readonly string[]): Promise<string[]> {
  const { hosts } = await ask(MASTER_SERVICE.listHosts, {});
  return words.map((given) => {
    const word = given.trim().replace(/^\d+@(?=[0-9a-fA-F])|^[{("'<]|[…,;})"'>]+$/g, "");
    if (word === "")
      throw invalidArgument(describeMismatch("host", given, "an id, the beginning of one, a name, or a Raft address"));
    const id = word.toLowerCase();
    const isCalled = (h: (typeof hosts)[number]): boolean => h.raftAddress === word || h.labels?.["name"] === word;
    const exact = hosts.filter((h) => h.hostId === id || (isCalled(h) && h.state !== "removed"));
    const begin = id.length < HOST_PREFIX_MIN ? [] : hosts.filter((h) => h.hostId?.startsWith(id) === true);
    const [first, ...others] = exact.length > 0 ? exact : begin;
    if (first?.hostId && others.length === 0) return first.hostId;
    if (first === undefined) {
      throw new OpError("DL_ERR_HOST_NOT_FOUND", `host ${JSON.stringify(word)} not found, see drumline host list`);
    }
    const all = [first, ...others].map((h) => `${h.hostId} (${h.raftAddress}, ${h.state})`).join(" and ");
    const what = `host is ${JSON.stringify(word)}, which matches ${all}: use a longer prefix of its id`;
    throw invalidArgument(what);
  });
}

/**
 * Returns the name that the masters' history records as the author of a change, such as "ann@ops1". The masters do not
 * verify this name.
 */
export function localUserAtHostname(): string {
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
