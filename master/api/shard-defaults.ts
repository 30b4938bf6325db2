/** Operator command that changes the members and placement rules of future shards. Existing shards keep theirs. */
import { INITIAL_SHARD_DEFAULTS } from "../../shared/client/masters/index.js";
import { invalidArgument } from "../../shared/input/arguments.js";
import { pluralize } from "../../shared/text/count.js";
import type { ReplicaSettings } from "../../shared/types/host-request.js";
import type { Received } from "../../shared/wire/index.js";
import { type ShardDefaults, whyShardSpecIsInvalid } from "../db/index.js";
import { formatAuditReason } from "./audit.js";
import { checkShardSpec, overrideShardDefaults } from "./create-shards.js";
import type { AdminContext } from "./host-admin.js";

/**
 * Changes the shard defaults and returns them. A request that has neither new values nor `reset` changes nothing.
 * Rejects with DL_ERR_INVALID_ARGUMENT, and with DL_ERR_VERSION if the feature level is too low for shard defaults.
 */
export async function setShardDefaults(
  { env, master, view }: AdminContext,
  settings: ReplicaSettings,
  request: Received.SetShardDefaultsRequest,
) {
  const why = formatAuditReason(request);
  const before = view.db.shardDefaults ?? INITIAL_SHARD_DEFAULTS;
  const defaults = overrideShardDefaults(request.reset ? INITIAL_SHARD_DEFAULTS : before, request.fields, request);
  const example = { ...defaults, name: "", app: "kv", region: "", settings };
  checkShardSpec(example);
  const problem = whyShardSpecIsInvalid(example);
  if (problem !== undefined) throw invalidArgument(problem);
  if (!request.dryRun && textOf(defaults) !== textOf(before)) {
    await master.store.commit({ kind: "setShardDefaults", defaults });
    const event = { kind: "appendEvent", severity: "info", event: "shard.defaults", subject: "" } as const;
    await master.store.commit({ ...event, text: `${textOf(defaults)}: ${why}`, atMs: env.wallClockMs() });
  }
  return defaults;
}

function textOf({ voters, nonVotings, witnesses, placement }: ShardDefaults): string {
  return [
    pluralize(voters, "voter"),
    pluralize(nonVotings, "non-voter"),
    pluralize(witnesses, "witness", "witnesses"),
    ...placement,
  ].join(", ");
}
