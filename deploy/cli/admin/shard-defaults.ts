/** `drumline shard defaults`, and the flags for members and placement that it shares with `shard create`. */

import type { Command } from "commander";
import type { CliContext } from "../common/call.js";
import { type MemberFlags, parseMemberFlags } from "../common/words.js";
import { type AdminRequestFlags, adminRequestOptions } from "./changes.js";

/** The flags of `drumline shard defaults`. */
export interface ShardDefaultsFlags extends MemberFlags, AdminRequestFlags {
  readonly reset?: boolean;
}

/**
 * Adds the options for member counts and placement to a command. The options have no default values, because the
 * masters fill in any missing value.
 */
export function withMemberFlags(command: Command): Command {
  return command
    .option("--voters <number>", "voters per shard (default: 3, or the value set by `shard defaults`)")
    .option("--non-voters <number>", "non-voting replicas per shard")
    .option("--witnesses <number>", "witnesses per shard, which vote but hold no data")
    .option("--place <rule...>", "placement rules, such as vary=zone or leader=zone=a; see docs/operate/placement.md")
    .option("--no-place", "no placement rules");
}

/** Runs `drumline shard defaults`, which shows or changes the member counts and placement rules of new shards. */
export async function showOrChangeShardDefaults(
  { output, admin }: CliContext,
  flags: ShardDefaultsFlags,
): Promise<void> {
  const now = await admin.setShardDefaults(parseMemberFlags(flags), {
    reset: flags.reset === true,
    ...adminRequestOptions(flags),
  });
  const { voters, nonVoters: nonVotings, witnesses, place: placement } = now;
  const row = [voters, nonVotings, witnesses, placement.join(" ") || "-"];
  if (output.json) output.object({ voters, nonVotings, witnesses, placement });
  else output.table(["VOTERS", "NON-VOTERS", "WITNESSES", "RULES"], [row]);
}
