/** `drumline serve`: runs a module of objects with everything that it needs. On one machine that is one process. */
import { checkStorageOption } from "../../../shared/types/storage.js";
import { parseChangeLogFlag } from "../../server/change-log.js";
import type { Output } from "../common/output.js";
import { loadSettings, type SettingFlags } from "../common/settings.js";
import { parseShardsFlag } from "../common/shard-count.js";

/** Runs until the process is told to stop, and then exits. */
export async function runServe(
  output: Output,
  module: string | undefined,
  flags: SettingFlags,
  configPath: string | undefined,
): Promise<never> {
  const { shards, storage, changeLog, ...settings } = flags;
  const config = loadSettings("serve", settings, configPath);
  const keyspace = {
    shards: parseShardsFlag(shards),
    storage: checkStorageOption(storage),
    changeLog: parseChangeLogFlag(changeLog),
  };
  const serving = { output, module, ...keyspace, config };
  if (config.values.masters !== undefined) {
    const { runCluster } = await import("./cluster/run-cluster.js");
    return await runCluster(serving);
  }
  const { runSingle } = await import("./run-single.js");
  return await runSingle(serving);
}
