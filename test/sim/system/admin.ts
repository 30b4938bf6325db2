/** Calls of the admin API on the leading master of a simulated system, without gRPC. */
import { changeKeyspace } from "../../../master/api/keyspaces.js";
import { setLimits } from "../../../master/api/limits.js";
import { cancelOperation, deleteShard, updateShard } from "../../../master/api/shard-admin.js";
import { setShardDefaults } from "../../../master/api/shard-defaults.js";
import { splitShard } from "../../../master/api/split-shard.js";
import { buildShardListReply } from "../../../master/views/shard-views.js";
import type { CallMastersFunction } from "../../../shared/client/masters/index.js";
import { OpError } from "../../../shared/errors.js";
import { MASTER_SERVICE } from "../../../shared/wire/index.js";
import type { SimSystem } from "./system.js";

const SETTINGS = { electionTicks: 6, heartbeatTicks: 2, snapshotEntries: 0, compactionOverhead: 5 };

export function adminOf(system: SimSystem): CallMastersFunction {
  return async (method, sent) => {
    const master = system.leader()?.master;
    const [view, plan] = [master?.loop.view(), master?.loop.lastPlan];
    if (master === undefined || view === undefined || plan === undefined) throw new OpError("DL_ERR_NOT_LEADER");
    const own = { env: master.options.env, master, view, plan };
    const request = method.requestDeserialize(method.requestSerialize(sent)) as never;
    const handler = {
      [MASTER_SERVICE.listShards.path]: () => buildShardListReply(own, request),
      [MASTER_SERVICE.updateShard.path]: () => updateShard(own, own, request),
      [MASTER_SERVICE.splitShard.path]: () => splitShard(own, request),
      [MASTER_SERVICE.changeKeyspace.path]: () => changeKeyspace(own, own, request),
      [MASTER_SERVICE.cancelOperation.path]: () => cancelOperation(own, request),
      [MASTER_SERVICE.deleteShard.path]: () => deleteShard(own, request),
      [MASTER_SERVICE.setLimits.path]: () => setLimits(own, request),
      [MASTER_SERVICE.setShardDefaults.path]: () => setShardDefaults(own, SETTINGS, request),
    }[method.path];
    if (handler === undefined) throw new Error(`${method.path} is not simulated`);
    return method.responseDeserialize(method.responseSerialize((await handler()) as never));
  };
}
