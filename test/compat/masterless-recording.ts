/**
 * The layout of `<release>/masterless/hosts.tar.gz`, which record-masterless.ts writes and
 * recorded-masterless.e2e.test.ts opens. It has the directories of three hosts that have never had masters.
 */
import { join } from "node:path";
import type { NodeHost, NodeHostOptions } from "../../nodehost/index.js";
import { decodeValue, encodeValue } from "../../shared/objects/value.js";
import { eventually } from "../kit/wait.js";
import { HOSTS, raftOf } from "./places.js";

/** A shard of notes-app.ts with these titles, the first in a snapshot. Each text is its title in capitals. */
export const NOTES_SHARD = 1;
export const TITLES = ["early", "late"] as const;
/** From 0.2 on, a shard of bank-app.ts. For each title, the wallet `payer` has paid 1 to the till `till`. */
export const BANK_SHARD = 2;

export function placeOf(top: string, number: number): Pick<NodeHostOptions, "raftAddress" | "dataDir" | "rttMs"> {
  return { raftAddress: raftOf(HOSTS[number] ?? ""), dataDir: join(top, `host-${number + 1}`), rttMs: 20 };
}

/** Calls the object on every host, because only one of them runs the commands. `number` makes a repeat harmless. */
export async function callBank(
  hosts: readonly NodeHost[],
  [type = "", key = "", name = ""]: readonly string[],
  { args = [], number }: { readonly args?: readonly unknown[]; readonly number?: number } = {},
): Promise<unknown> {
  const id =
    number === undefined ? {} : { id: { client: "test", number, confirmed: 0, latestMs: Date.now() + 120_000 } };
  const call = { shardId: BANK_SHARD, type, key, name, args: encodeValue(args, "args"), ...id };
  const ask = async ({ objects }: NodeHost) => (await objects?.call(call)) ?? Promise.reject(new Error("no objects"));
  return decodeValue((await eventually(`${name} is answered`, () => Promise.any(hosts.map(ask)))).value);
}
