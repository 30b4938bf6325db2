/**
 * The backups in the `backupDir` of the other masters, for retention. Each master collects backups while it leads, so
 * the newest ones may be anywhere. A master that does not answer keeps its backups, and they do not count.
 */
import * as path from "node:path";
import type { Logger } from "../../../shared/env/env.js";
import { errorText } from "../../../shared/errors.js";
import { MASTER_SERVICE } from "../../../shared/wire/index.js";
import type { MasterState } from "../members/master-members.js";
import type { MasterPeers } from "../members/master-peers.js";
import { isRunName, type StoredRun } from "./backup-runs.js";

export async function runsElsewhere(peers: MasterPeers, logger: Logger): Promise<StoredRun[]> {
  const warn = ({ replicaId }: MasterState, error: unknown): void =>
    logger.warn({ master: replicaId, error: errorText(error) }, "old backups stay on a master until the next backup");
  const remove = async (master: MasterState, id: string): Promise<boolean> => {
    const { reply, error } = await peers.ask(master, MASTER_SERVICE.removeOwnBackup, { id });
    if (reply === undefined) warn(master, error);
    return reply !== undefined;
  };
  const runs: StoredRun[] = [];
  for (const { master, reply, error } of await Promise.all(peers.askEach(MASTER_SERVICE.listOwnBackups, {}))) {
    if (reply === undefined) warn(master, error);
    for (const { directory, mastersOnly, state } of reply?.backups ?? []) {
      const name = path.basename(directory ?? "");
      if (path.dirname(directory ?? "") !== reply?.base || !isRunName(name) || state === "running") continue;
      const kind = { mastersOnly: mastersOnly === true, complete: state === "complete" };
      runs.push({ name, ...kind, remove: () => remove(master, name) });
    }
  }
  return runs;
}
