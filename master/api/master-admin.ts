/** Operator commands that add, remove or replace a master. */
import { checkAddress } from "../../nodehost/index.js";
import { invalidArgument } from "../../shared/input/arguments.js";
import type { Received } from "../../shared/wire/index.js";
import { addMaster, planAddMaster, planRemoveMaster, removeMaster } from "../members/index.js";
import { formatAuditReason } from "./audit.js";
import type { AdminContext } from "./host-admin.js";

/**
 * Adds, removes or replaces a master. Rejects with DL_ERR_INVALID_ARGUMENT, DL_ERR_INVALID_ADDRESS, DL_ERR_UNSAFE,
 * DL_ERR_VERSION, DL_ERR_REJECTED, DL_ERR_NOT_LEADER or DL_ERR_CONFIG_CHANGE_PENDING.
 */
export async function changeMasters({ env, master }: AdminContext, request: Received.ChangeMastersRequest) {
  const { action, raftAddress, replaces, dryRun } = request;
  if (action !== "add" && action !== "remove" && action !== "replace")
    throw invalidArgument(`action is ${JSON.stringify(action)}, expected add, remove or replace`);
  checkAddress("raft_address", raftAddress);
  const reason = formatAuditReason(request);
  const { store } = master;
  const adds = action !== "remove";
  if (dryRun && action !== "replace") {
    const { replicaId, plan } = adds ? planAddMaster(store, raftAddress) : planRemoveMaster(store, raftAddress);
    return { replicaId, changed: false, plan };
  }
  const { replicaId, needed, plan } = await (action === "replace"
    ? master.requestedReplacement.request(replaces, raftAddress, dryRun)
    : (adds ? addMaster : removeMaster)(store, raftAddress));
  if (needed) {
    const text = `master ${replicaId} at ${raftAddress}: ${reason}`;
    const event = { kind: "appendEvent", severity: "warning", event: `masters.${adds ? "added" : "removed"}` } as const;
    await store.commit({ ...event, subject: "", text, atMs: env.wallClockMs() });
    master.loop.poke();
  }
  return { replicaId, changed: needed, plan };
}
