/**
 * The commands for admin requests: drain hosts, acknowledge the loss of hosts, pause the scheduler, cancel an
 * operation, and hold a shard. Their `reason` includes who made the request, and appears in the event log.
 * update-operator.ts applies the commands.
 *
 * The masters also propose `acknowledgeLoss` on their own: to declare a host lost after a long silence, and to undo
 * that declaration when the host reports again.
 */
import { bool, type InferKinds, list, record, text, u64 } from "../../shared/codec/record.js";

/** A command of shard 0 that carries out an operator's admin request, such as draining hosts or holding a shard. */
export const OPERATOR_COMMANDS = {
  /** Starts or ends the draining of several hosts atomically: either all of them change, or none does. */
  drainHosts: record({ hostIds: list(text), draining: bool, reason: text, atMs: u64 }),
  /**
   * Declares silent hosts as lost. The masters stop all repairs while a large fraction of the hosts is silent. Hosts
   * that are declared lost no longer count towards that fraction, so this command can let repairs resume.
   */
  acknowledgeLoss: record({ hostIds: list(text), acknowledged: bool, reason: text, atMs: u64 }),
  setScheduler: record({ paused: bool, reason: text, atMs: u64 }),
  /**
   * Cancels an open operation, and puts its shard on hold until `holdUntilMs` (wall-clock time), so that the planner
   * does not immediately open the operation again.
   */
  cancelOperation: record({ operationId: u64, holdUntilMs: u64, reason: text, atMs: u64 }),
  holdShard: record({
    shardId: u64,
    /** Wall-clock time; 0 ends the hold. */
    untilMs: u64,
    reason: text,
    atMs: u64,
  }),
};
export type OperatorCommand = InferKinds<typeof OPERATOR_COMMANDS>;
