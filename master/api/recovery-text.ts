/**
 * The text that an operator reads before confirming a recovery: for each shard the survivor and the losses, then the
 * consequences for all of them.
 */
import type { HostId } from "../../shared/types/ids.js";
import type { ShardLoss, Survivor } from "../plan/index.js";

const LINES_MAX = 200;
const STILL_RUNNING =
  "if they still run out of the masters' reach, they may keep serving old members of these shards: " +
  "what they acknowledge is lost when they meet a survivor, which then fences them. Make sure that they are off";

/** A shard with the survivor that continues. */
export interface Recovery {
  readonly loss: ShardLoss;
  readonly survivor: Survivor;
}

export function recoveryText(recoveries: readonly Recovery[], hosts: readonly HostId[]): string[] {
  if (recoveries.length === 0) return ["no shard can be recovered: none is known to have lost its quorum permanently"];
  const lines = recoveries.flatMap(shardLines);
  const shown = lines.length <= LINES_MAX ? lines : [...lines.slice(0, LINES_MAX), "…"];
  const losing = recoveries.filter(({ loss }) => loss.mayLose).length;
  const known = recoveries.filter(({ loss }) => loss.knownLost > 0).length;
  const sum = `${recoveries.length} shards continue from one survivor each`;
  shown.push(`${sum}; acknowledged writes may be lost in ${losing}, and certainly are in ${known}`);
  if (hosts.length > 0) {
    shown.push(`these hosts count as lost from now on: ${hosts.join(", ")}`, STILL_RUNNING);
  }
  return shown;
}

function shardLines({ loss, survivor }: Recovery): string[] {
  const { shardId, name, lost, mayLose, knownLost } = loss;
  const title = name === "" ? `shard ${shardId}` : `shard ${shardId} (${name})`;
  const { replicaId, hostId, logEnd, commit } = survivor;
  const open = logEnd.index - commit;
  const counts = open === 0 ? "" : `, of which ${open} were not known to be committed and count from now on`;
  const others = loss.survivors.filter((s) => s !== survivor);
  const lines = [
    `${title}: replica ${replicaId} on ${hostId} continues alone, with entries up to ${logEnd.index}${counts}`,
    ...others.map(
      (s) => `  excluded, though available: replica ${s.replicaId} on ${s.hostId}, up to ${s.logEnd.index}`,
    ),
    ...lost.map(
      (m) => `  ${m.runs ? "GIVEN UP, THOUGH IT RUNS" : "excluded"}: replica ${m.replicaId} on ${m.hostId}: ${m.why}`,
    ),
  ];
  if (knownLost > 0) lines.push(`  LOST: at least ${knownLost} entries that were committed after ${logEnd.index}`);
  else if (mayLose) lines.push("  MAY BE LOST: writes that only lost members had acknowledged");
  else lines.push("  nothing that was acknowledged is lost: every quorum included a survivor");
  return lines;
}
