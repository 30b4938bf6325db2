/** `drumline shard defaults`, and the flags for members and placement that it shares with `shard create`. */

import type { Command } from "commander";
import { membersToWire } from "../../shared/masters/index.js";
import { MASTER_SERVICE } from "../../shared/wire/index.js";
import type { Call } from "./call.js";
import { audit, type OrderFlags } from "./orders.js";
import { count } from "./words.js";

export interface MemberFlags {
  readonly voters?: string;
  readonly nonVoters?: string;
  readonly witnesses?: string;
  readonly place?: readonly string[] | false;
}

export interface DefaultsFlags extends MemberFlags, OrderFlags {
  readonly reset?: boolean;
}

/** The options have no default values, because the masters fill in those that are absent. */
export function withMemberFlags(command: Command): Command {
  return command
    .option("--voters <number>", "voters per shard (3, unless shard defaults has changed it)")
    .option("--non-voters <number>", "non-voting replicas per shard")
    .option("--witnesses <number>", "members per shard that vote and hold no data")
    .option("--place <rule...>", "placement rules, such as vary=zone or leader=zone=a; see docs/guide/placement.md")
    .option("--no-place", "no placement rules");
}

/** Throws DL_ERR_INVALID_ARGUMENT. */
export function membersOfFlags({ voters, nonVoters, witnesses, place }: MemberFlags) {
  const given = (name: string, word: string | undefined) => (word === undefined ? undefined : count(name, word));
  return membersToWire({
    voters: given("voters", voters),
    nonVoters: given("non-voters", nonVoters),
    witnesses: given("witnesses", witnesses),
    place: place === false ? [] : place,
  });
}

export async function changeDefaults({ output, admin }: Call, flags: DefaultsFlags): Promise<void> {
  const order = { reset: flags.reset === true, dryRun: flags.dryRun === true, ...audit(flags) };
  const request = { ...membersOfFlags(flags), ...order };
  const { voters, nonVotings, witnesses, placement } = await admin.call(MASTER_SERVICE.setShardDefaults, request);
  const row = [voters, nonVotings, witnesses, placement.join(" ") || "-"];
  if (output.json) output.object({ voters, nonVotings, witnesses, placement });
  else output.table(["VOTERS", "NON-VOTERS", "WITNESSES", "RULES"], [row]);
}
