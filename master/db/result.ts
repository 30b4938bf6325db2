/** Result of an applied command, and its encoding as the Result of a state machine. */
import { ByteReader, ByteWriter, MalformedError } from "../../shared/codec/bytes.js";
import { type ErrorCode, isErrorCode } from "../../shared/errors.js";

export interface MasterCommandResult {
  readonly code: "ok" | ErrorCode;
  /**
   * Usually the id of a shard or operation (newly created or already existing), or 0 if there is no such id. Some
   * commands return another number instead, for example a count or a lineage.
   */
  readonly id: number;
  /** Reason for a refusal; empty if `code` is "ok". */
  readonly detail: string;
}

/** A `MasterCommandResult` encoded as bytes. It has the same structure as the `Result` of a NodeHost state machine. */
export interface EncodedMasterCommandResult {
  readonly value: number;
  readonly data: Uint8Array;
}

/** Returns the result of a command that succeeded. */
export function okResult(id = 0): MasterCommandResult {
  return { code: "ok", id, detail: "" };
}

/** Returns the result of a command that shard 0 refuses, with the reason in `detail`. */
export function refusedResult(code: ErrorCode, detail: string, id = 0): MasterCommandResult {
  return { code, id, detail };
}

/**
 * Encodes the result of a command for shard 0's state machine. The returned `value` is 1 for "ok" and 0 for a refusal.
 */
export function encodeMasterCommandResult(result: MasterCommandResult): EncodedMasterCommandResult {
  const data = new ByteWriter(64).u64(result.id).text(result.code).text(result.detail).finish();
  return { value: result.code === "ok" ? 1 : 0, data };
}

export function decodeMasterCommandResult(result: {
  readonly value: number;
  readonly data?: Uint8Array;
}): MasterCommandResult {
  if (result.data === undefined) throw new MalformedError("result of a master command without data");
  const r = new ByteReader(result.data);
  const id = r.u64();
  const code = r.text();
  const detail = r.text();
  r.end();
  if (code === "ok" || isErrorCode(code)) return { code, id, detail };
  return { code: "DL_ERR_REJECTED", id, detail: `${code}: ${detail}` };
}
