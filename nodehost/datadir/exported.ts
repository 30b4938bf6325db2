/**
 * Format of an exported snapshot, which can be stored as a backup and imported again. It is a directory with two files:
 *   snapshot.dls   the snapshot, in the format in which hosts send it to each other
 *   export.json    everything else that is needed to start a replica from it, readable by people
 *
 * Invariant: an export is complete or does not exist, because it is written under a temporary name and renamed last.
 */
import * as path from "node:path";
import { errorText, OpError, toDiskOpError } from "../../shared/errors.js";
import { type Files, readWholeFile } from "../../shared/files/port.js";
import { fieldsOf } from "../../shared/input/fields.js";
import { isObject } from "../../shared/kinds.js";
import { type Index, isSafeUint, type ShardId, type Term } from "../../shared/types/ids.js";
import type { MachineKind } from "../logdb/port.js";
import { WritableSnapshotFile } from "../rsm/index.js";
import { replaceFileDurably } from "./host-dir.js";

/** The name of the file that holds an export's snapshot. */
export const EXPORT_SNAPSHOT_FILE = "snapshot.dls";
/** The name of the file that holds an export's `ExportDescription`. */
export const EXPORT_DESCRIPTION_FILE = "export.json";
const VERSION = 1;
const KINDS: readonly string[] = ["memory", "concurrent", "onDisk"] satisfies readonly MachineKind[];

/** The content of export.json: what is needed, besides the snapshot, to start a replica from an export. */
export interface ExportDescription {
  readonly version: 1;
  readonly deploymentId: number;
  readonly shardId: ShardId;
  /** "" if the state machine was started by code, not by the name of an app. */
  readonly app: string;
  readonly kind: MachineKind;
  readonly index: Index;
  readonly term: Term;
  /** Size of snapshot.dls. */
  readonly sizeBytes: number;
  /** Configuration of the replica, as JSON. */
  readonly config: string;
  /** Wall clock of the exporting host, in milliseconds since 1970. */
  readonly exportedAtMs: number;
}

/** Writes an export. Throws DL_ERR_INVALID_ARGUMENT if `directory` exists. Can also throw DL_ERR_DISK_FULL. */
export async function writeExport(
  files: Files,
  directory: string,
  description: Omit<ExportDescription, "version" | "sizeBytes">,
  chunks: AsyncIterable<Uint8Array>,
): Promise<ExportDescription> {
  if (await files.exists(directory)) {
    throw new OpError("DL_ERR_INVALID_ARGUMENT", `${directory} already exists; export into a new directory`);
  }
  const temporary = `${directory}.partial`;
  try {
    await files.remove(temporary);
    await files.makeDirectory(temporary);
    const sizeBytes = await writeChunks(files, path.join(temporary, EXPORT_SNAPSHOT_FILE), chunks);
    const whole: ExportDescription = { version: VERSION, ...description, sizeBytes };
    const text = `${JSON.stringify(whole, null, 2)}\n`;
    await replaceFileDurably(files, temporary, EXPORT_DESCRIPTION_FILE, new TextEncoder().encode(text));
    await files.rename(temporary, directory);
    await files.syncDirectory(path.dirname(directory));
    return whole;
  } catch (error) {
    await files.remove(temporary).catch(() => {});
    throw toDiskOpError(error, directory);
  }
}

async function writeChunks(files: Files, file: string, chunks: AsyncIterable<Uint8Array>): Promise<number> {
  const output = await WritableSnapshotFile.create(files, file);
  try {
    for await (const chunk of chunks) await output.append(chunk);
    await output.sync();
    return output.sizeBytes;
  } finally {
    await output.close();
  }
}

/**
 * Reads the description of an export. Throws DL_ERR_INVALID_ARGUMENT if the directory is not an export. Can also throw
 * DL_ERR_LOGDB_CORRUPT or DL_ERR_VERSION.
 */
export async function readExportDescription(files: Files, directory: string): Promise<ExportDescription> {
  const file = path.join(directory, EXPORT_DESCRIPTION_FILE);
  if (!(await files.exists(file))) {
    throw new OpError(
      "DL_ERR_INVALID_ARGUMENT",
      `${directory} is not an export (it has no ${EXPORT_DESCRIPTION_FILE})`,
    );
  }
  return parseExportDescription(new TextDecoder().decode(await readWholeFile(files, file)), file);
}

/**
 * Parses the text of export.json. `file` is the file name for error messages. Throws DL_ERR_LOGDB_CORRUPT or
 * DL_ERR_VERSION.
 */
export function parseExportDescription(text: string, file: string): ExportDescription {
  let parsed: unknown;
  try {
    parsed = JSON.parse(text);
  } catch (error) {
    throw new OpError("DL_ERR_LOGDB_CORRUPT", `${file} is not readable: ${errorText(error)}`, { cause: error });
  }
  return checked(parsed, file);
}

function checked(parsed: unknown, file: string): ExportDescription {
  const bad = (what: string): OpError => new OpError("DL_ERR_LOGDB_CORRUPT", `${file}: ${what}`);
  if (!isObject(parsed)) throw bad("not an object");
  const fields = fieldsOf(parsed);
  const { version } = fields;
  if (version !== VERSION) throw new OpError("DL_ERR_VERSION", `${file} has version ${String(version)}, expected 1`);
  const count = (name: string, min: number): number => {
    const value = fields[name];
    if (isSafeUint(value) && value >= min) return value;
    throw bad(`${name} is ${String(value)}, expected an integer from ${min} on`);
  };
  const text = (name: string): string => {
    const value = fields[name];
    if (typeof value === "string") return value;
    throw bad(`${name} is not a string`);
  };
  const kind = text("kind");
  if (!isKind(kind)) throw bad(`kind is ${kind}, expected one of ${KINDS.join(", ")}`);
  const config = text("config");
  if (!isJsonObject(config)) throw bad("config is not a JSON object");
  return {
    version: VERSION,
    deploymentId: count("deploymentId", 1),
    shardId: count("shardId", 0),
    app: text("app"),
    kind,
    index: count("index", 1),
    term: count("term", 1),
    sizeBytes: count("sizeBytes", 1),
    config,
    exportedAtMs: count("exportedAtMs", 0),
  };
}

function isJsonObject(text: string): boolean {
  try {
    return isObject(JSON.parse(text));
  } catch {
    return false;
  }
}

function isKind(text: string): text is MachineKind {
  return KINDS.includes(text);
}
