/** Operator commands that add or remove a master. */
import { checkAddress } from "../../nodehost/index.js";
import { invalidArgument } from "../../shared/input/arguments.js";
import { addMaster, planAddMaster, planRemoveMaster, removeMaster } from "../members/index.js";
import { type AuditFields, formatAuditReason } from "./audit.js";
import type { AdminContext } from "./host-admin.js";

interface ChangeRequest extends AuditFields {
  readonly action: string;
  readonly raftAddress: string;
  readonly dryRun: boolean;
}

/**
 * Adds or removes a master. Rejects with DL_ERR_INVALID_ARGUMENT, DL_ERR_INVALID_ADDRESS, DL_ERR_UNSAFE,
 * DL_ERR_NOT_LEADER or DL_ERR_CONFIG_CHANGE_PENDING.
 */
export async function changeMasters({ env, master }: AdminContext, request: ChangeRequest) {
  const { action, raftAddress, dryRun } = request;
  if (action !== "add" && action !== "remove")
    throw invalidArgument(`action is ${JSON.stringify(action)}, expected add or remove`);
  checkAddress("raft_address", raftAddress);
  const reason = formatAuditReason(request);
  const { store } = master;
  const adds = action === "add";
  if (dryRun) {
    const { replicaId, plan } = adds ? planAddMaster(store, raftAddress) : planRemoveMaster(store, raftAddress);
    return { replicaId, changed: false, plan: [...plan] };
  }
  const { replicaId, needed, plan } = await (adds ? addMaster : removeMaster)(store, raftAddress);
  if (needed) {
    const text = `master ${replicaId} at ${raftAddress}: ${reason}`;
    const event = { kind: "appendEvent", severity: "warning", event: `masters.${adds ? "added" : "removed"}` } as const;
    await store.commit({ ...event, subject: "", text, atMs: env.wallClockMs() });
    master.loop.poke();
  }
  return { replicaId, changed: needed, plan: [...plan] };
}
