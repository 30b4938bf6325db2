/** Small files in which a host keeps what the masters have told it. Each is a u32 CRC-32 of the rest, and then a message. */
import path from "node:path";
import { ByteReader, ByteWriter } from "../../shared/codec/bytes.js";
import type { Env } from "../../shared/env/env.js";
import { OpError } from "../../shared/errors.js";
import { type Files, readWholeFile } from "../../shared/files/port.js";
import { replaceFileDurably } from "../datadir/host-dir.js";

const CHECKSUM_BYTES = 4;

/** The directory of such files. */
export interface MessageFilePlace {
  readonly env: Pick<Env, "now" | "logger" | "crc32">;
  readonly files: Files;
  readonly dataDir: string;
}

/** Resolves to undefined if the file is missing. Rejects with DL_ERR_LOGDB_CORRUPT if it is damaged. */
export async function readMessageFile(
  { env, files, dataDir }: MessageFilePlace,
  name: string,
): Promise<Uint8Array | undefined> {
  const file = path.join(dataDir, name);
  if (!(await files.exists(file))) return undefined;
  const bytes = await readWholeFile(files, file);
  const message = bytes.subarray(CHECKSUM_BYTES);
  if (bytes.length >= CHECKSUM_BYTES && new ByteReader(bytes).u32() === env.crc32(message)) return message;
  throw new OpError("DL_ERR_LOGDB_CORRUPT", `${file} is damaged: delete it, and the masters send the ${name} again`);
}

export function writeMessageFile(
  { env, files, dataDir }: MessageFilePlace,
  name: string,
  message: Uint8Array,
): Promise<void> {
  return replaceFileDurably(files, dataDir, name, new ByteWriter().u32(env.crc32(message)).bytes(message).finish());
}
