/**
 * The commands for admin requests: drain hosts, acknowledge the loss of hosts, pause the scheduler, cancel an
 * operation, and hold a shard. Their `reason` includes who made the request, and appears in the event log.
 * update-operator.ts applies the commands.
 *
 * The masters also propose `acknowledgeLoss` on their own: to declare a host lost after a long silence, and to undo
 * that declaration when the host reports again.
 */
import type { ByteReader, ByteWriter } from "../../shared/codec/bytes.js";
import type { HostId, ShardId } from "../../shared/types/ids.js";
import { readList, writeList } from "./state/records.js";

/** A command of shard 0 that carries out an operator's admin request, such as draining hosts or holding a shard. */
export type OperatorCommand =
  /** Starts or ends the draining of several hosts atomically: either all of them change, or none does. */
  | {
      readonly kind: "drainHosts";
      readonly hostIds: readonly HostId[];
      readonly draining: boolean;
      readonly reason: string;
      readonly atMs: number;
    }
  /**
   * Declares silent hosts as lost. The masters stop all repairs while a large fraction of the hosts is silent. Hosts
   * that are declared lost no longer count towards that fraction, so this command can let repairs resume.
   */
  | {
      readonly kind: "acknowledgeLoss";
      readonly hostIds: readonly HostId[];
      readonly acknowledged: boolean;
      readonly reason: string;
      readonly atMs: number;
    }
  | { readonly kind: "setScheduler"; readonly paused: boolean; readonly reason: string; readonly atMs: number }
  /**
   * Cancels an open operation, and puts its shard on hold until `holdUntilMs` (wall-clock time), so that the planner
   * does not immediately open the operation again.
   */
  | {
      readonly kind: "cancelOperation";
      readonly operationId: number;
      readonly holdUntilMs: number;
      readonly reason: string;
      readonly atMs: number;
    }
  | {
      readonly kind: "holdShard";
      readonly shardId: ShardId;
      /** Wall-clock time; 0 ends the hold. */
      readonly untilMs: number;
      readonly reason: string;
      readonly atMs: number;
    };

const OPERATOR_KINDS: ReadonlySet<string> = new Set<OperatorCommand["kind"]>([
  "drainHosts",
  "acknowledgeLoss",
  "setScheduler",
  "cancelOperation",
  "holdShard",
]);

export function isOperatorCommand(c: { readonly kind: string }): c is OperatorCommand {
  return OPERATOR_KINDS.has(c.kind);
}

export function writeOperatorCommand(w: ByteWriter, c: OperatorCommand): void {
  switch (c.kind) {
    case "drainHosts":
      writeHostIds(w, c.hostIds).u8(c.draining ? 1 : 0);
      break;
    case "acknowledgeLoss":
      writeHostIds(w, c.hostIds).u8(c.acknowledged ? 1 : 0);
      break;
    case "setScheduler":
      w.u8(c.paused ? 1 : 0);
      break;
    case "cancelOperation":
      w.u64(c.operationId).u64(c.holdUntilMs);
      break;
    case "holdShard":
      w.u64(c.shardId).u64(c.untilMs);
      break;
  }
  w.text(c.reason).u64(c.atMs);
}

function writeHostIds(w: ByteWriter, hostIds: readonly HostId[]): ByteWriter {
  writeList(w, hostIds, (to, hostId) => to.text(hostId));
  return w;
}

function readHostIds(r: ByteReader): readonly HostId[] {
  return readList(r, (from) => from.text());
}

type Readers = {
  readonly [K in OperatorCommand["kind"]]: (r: ByteReader) => Extract<OperatorCommand, { readonly kind: K }>;
};

/**
 * The decoder for each kind of command. Do not reorder the fields of these object literals: they are evaluated from
 * left to right, and each field reads the next bytes.
 */
export const OPERATOR_COMMAND_READERS: Readers = {
  drainHosts: (r) => ({
    kind: "drainHosts",
    hostIds: readHostIds(r),
    draining: r.bool(),
    reason: r.text(),
    atMs: r.u64(),
  }),
  acknowledgeLoss: (r) => ({
    kind: "acknowledgeLoss",
    hostIds: readHostIds(r),
    acknowledged: r.bool(),
    reason: r.text(),
    atMs: r.u64(),
  }),
  setScheduler: (r) => ({ kind: "setScheduler", paused: r.bool(), reason: r.text(), atMs: r.u64() }),
  cancelOperation: (r) => ({
    kind: "cancelOperation",
    operationId: r.u64(),
    holdUntilMs: r.u64(),
    reason: r.text(),
    atMs: r.u64(),
  }),
  holdShard: (r) => ({ kind: "holdShard", shardId: r.u64(), untilMs: r.u64(), reason: r.text(), atMs: r.u64() }),
};
