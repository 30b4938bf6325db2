/** Sends an export to a host in pieces, so that a restore needs no shared file system. */
import type { ExportDescription } from "../../nodehost/backups.js";
import type { Access, ClientAccess } from "../../shared/access/index.js";
import { ExportClient } from "../../shared/client/hosts/export-client.js";
import { InFlightPageWindow } from "../../shared/client/objects/page-window.js";
import { errorDetailOf, isOpError, OpError } from "../../shared/errors.js";
import { LIMITS } from "../../shared/limits.js";

const PIECE_MS = 60_000;
/**
 * Maximum number of pieces in one upload request. Each request costs a round trip, so on a high-latency link a request
 * carries several pieces.
 */
const PIECES_MAX = 8;

/** The credentials for calls to hosts, and the timeout of one call. */
export interface UploadContext {
  readonly access: ClientAccess | Access;
  readonly timeoutMs: number;
}

/** An export to upload, and the API address of the host that receives it. */
export interface ExportUpload {
  readonly apiAddress: string;
  readonly description: ExportDescription;
  /** Produces the bytes of the snapshot, and passes them to `output` in order. */
  readonly write: (output: (bytes: Uint8Array) => Promise<void>) => Promise<void>;
  /** Called after the host has received the whole export. */
  readonly use?: (host: ExportClient) => Promise<void>;
}

/** Sends a shard's export to a host in pieces, and then calls `use`. */
export async function uploadShardExport(
  { access, timeoutMs }: UploadContext,
  { apiAddress, description, write, use }: ExportUpload,
): Promise<void> {
  const { shardId } = description;
  if (apiAddress === "") throw new OpError("DL_ERR_REJECTED", `the host for shard ${shardId} has no gRPC API`);
  const host = new ExportClient(apiAddress, access);
  const window = new InFlightPageWindow(PIECES_MAX, 3);
  let piece = new Uint8Array(LIMITS.backupPieceBytes);
  let offset = 0;
  let filled = 0;
  const flush = async (text: string): Promise<void> => {
    const data = piece.subarray(0, filled);
    const sent = host.upload({ shardId, offset, data, description: text }, Math.max(timeoutMs, PIECE_MS));
    await window.carry(window.size, sent);
    piece = new Uint8Array(window.size * LIMITS.backupPieceBytes);
    offset += filled;
    filled = 0;
  };
  try {
    await write(async (bytes) => {
      for (let at = 0; at < bytes.length;) {
        const part = bytes.subarray(at, at + piece.length - filled);
        piece.set(part, filled);
        filled += part.length;
        at += part.length;
        if (filled === piece.length) await flush("");
      }
    });
    await flush(JSON.stringify({ ...description, sizeBytes: offset + filled }));
    await use?.(host);
  } catch (error) {
    if (!isOpError(error) || error.code === "DL_ERR_BACKUP_DAMAGED") throw error;
    const what = `shard ${shardId} on ${apiAddress}: ${errorDetailOf(error) || error.message}; the same command continues`;
    throw new OpError(error.code, what, { outcome: error.outcome });
  } finally {
    host.close();
  }
}
