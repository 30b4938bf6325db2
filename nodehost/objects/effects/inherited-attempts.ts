/**
 * Handles effect attempts that began before a split. These attempts continue on the parent shard's replica, so a split
 * neither repeats nor loses an attempt. That replica forwards two things to the shards that now own the effects:
 * claims, which are the heartbeats of running attempts, and reports, which say how attempts have ended.
 *
 * Every child receives the whole batch of claims and reports, and applies those whose task id it has. This is
 * unambiguous: each of the parent's tasks exists in at most one descendant, and the descendants give their own new
 * tasks only higher ids.
 */
import { invalidArgument } from "../../../shared/input/arguments.js";
import { createShardOperationCaller } from "../../../shared/objects/operations.js";
import type { ForwardedEffectAttemptsResult } from "../../../shared/objects/split.js";
import { ValueReader } from "../../../shared/objects/value.js";
import type { CallOptions } from "../../api/options/call-options.js";
import { activityVerdictOf } from "../admission/gate.js";
import { commitEntry, INTERNAL_REQUEST_OPTIONS, type ReplicaPort } from "../ports/replica-port.js";
import { EntryKind, readEntryKind } from "../state/formats/entry.js";
import { isInheritedReplicaId, toInheritedReplicaId } from "../state/formats/split.js";
import { isEffect } from "../state/formats/task.js";
import {
  type EffectAttemptBatch,
  type EffectAttemptClaim,
  encodeEffectAttemptsEntry,
  readEffectAttemptBatch,
} from "../state/formats/task-changes.js";

/**
 * Sends a batch of effect attempts from a replica of a split shard to both children. The batch has claims, which the
 * replica repeats as heartbeats of its running attempts, and reports of how attempts ended. Rejects if a child does not
 * answer, but only after the call to the other child has settled.
 */
export async function sendAttemptsToChildShards(
  replica: ReplicaPort,
  batch: EffectAttemptBatch,
): Promise<ForwardedEffectAttemptsResult> {
  const entry = encodeEffectAttemptsEntry({
    replicaId: toInheritedReplicaId(batch.replicaId),
    claims: batch.claims,
    reports: batch.reports.map((one) => ({
      ...one,
      requeuedBy: one.requeuedBy && toInheritedReplicaId(one.requeuedBy),
    })),
  });
  const operate = createShardOperationCaller((call) => replica.peers.call(call, INTERNAL_REQUEST_OPTIONS));
  const sent = replica.machine.split.children.map(({ shardId }) => operate(shardId, "attempts", entry));
  await Promise.allSettled(sent);
  const answers = await Promise.all(sent);
  return { isApplied: answers.every(({ isApplied }) => isApplied), running: answers.flatMap(({ running }) => running) };
}

/**
 * Handles the `attempts` operation, which brings a child shard the claims and reports of effect attempts that began on
 * its parent or an earlier ancestor. It runs after a linearizable read barrier.
 */
export async function handleInheritedAttempts(
  entry: Uint8Array,
  { replica, options }: { readonly replica: ReplicaPort; readonly options: CallOptions },
): Promise<ForwardedEffectAttemptsResult> {
  const { machine } = replica;
  const r = new ValueReader(entry);
  const batch = readEntryKind(r) === EntryKind.Effects ? readEffectAttemptBatch(r) : undefined;
  if (batch === undefined || !isInheritedReplicaId(batch.replicaId))
    throw invalidArgument("attempts must be those of an ancestor");
  const verdict = activityVerdictOf("effect", machine);
  if (verdict === "forwarded") return await sendAttemptsToChildShards(replica, batch);
  const { replicaId } = batch;
  const isHere = ({ id }: EffectAttemptClaim): boolean => machine.tasks.all.has(id);
  const holds = ({ id, attempt }: EffectAttemptClaim): boolean => {
    const task = machine.tasks.all.get(id);
    return task !== undefined && isEffect(task) && task.attempts === attempt && task.runner === replicaId;
  };
  const [claims, reports] = [batch.claims.filter(holds), batch.reports.filter(isHere)];
  const running = claims.map(({ id }) => id);
  if (claims.length + reports.length === 0) return { isApplied: true, running };
  if (verdict === "waits") return { isApplied: false, running };
  await commitEntry(replica, encodeEffectAttemptsEntry({ replicaId, claims, reports }), options.timeoutMs);
  return { isApplied: true, running };
}
