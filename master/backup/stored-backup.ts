/**
 * Reads a stored backup, or the result of `shard export`. A backup that is not on this machine is requested from the
 * leading master. That master fetches the backup from whichever master stores it.
 *
 * Invariant: every defect of a backup is reported as DL_ERR_BACKUP_DAMAGED, and the message names the file.
 */
import { existsSync, statSync } from "node:fs";
import * as path from "node:path";
import {
  EXPORT_DESCRIPTION_FILE,
  EXPORT_SNAPSHOT_FILE,
  type ExportDescription,
  isObjectSnapshot,
  parseExportDescription,
  readChunks,
  SnapshotReader,
  usedReplicaIds,
} from "../../nodehost/backups.js";
import type { BackupCalls } from "../../shared/client/masters/backup-calls.js";
import { MalformedError } from "../../shared/codec/bytes.js";
import { createRealEnv } from "../../shared/env/real-env.js";
import { errorDetailOf, errorText, isOpError, OpError } from "../../shared/errors.js";
import { createRealFiles } from "../../shared/files/real-files.js";
import { invalidArgument } from "../../shared/input/arguments.js";
import { LIMITS } from "../../shared/limits.js";
import { MASTER_SHARD_ID, type ShardId } from "../../shared/types/ids.js";
import type { Membership } from "../../shared/types/membership.js";
import { MasterSnapshotDecoder, type MasterStateView } from "../db/index.js";
import {
  listStoredBackups,
  MANIFEST_FILE_NAME,
  type ParsedBackupManifest,
  parseManifest,
  shardExportDirectoryName,
} from "./backup-runs.js";

/** Streams a file of the backup. Throws DL_ERR_BACKUP_DAMAGED if there is no such file. */
type ReadFile = (file: string) => AsyncIterable<Uint8Array>;

/** An export that was read completely. `highest` is the highest replica id that its shard had used. */
export interface VerifiedExport {
  readonly description: ExportDescription;
  readonly highest: number;
  readonly membership: Membership;
}

/** The calls that find and read the backups on the masters. */
export type BackupReader = Pick<BackupCalls, "listWithGaps" | "read">;

const TEXT_BYTES_MAX = 64 * 1024 * 1024;
const DAMAGE: readonly string[] = ["DL_ERR_MALFORMED", "DL_ERR_LOGDB_CORRUPT"];

/** Creates a DL_ERR_BACKUP_DAMAGED error with this description. */
export function backupDamagedError(what: string): OpError {
  return new OpError("DL_ERR_BACKUP_DAMAGED", what);
}

/** Reads and verifies the files of one backup, which is on this machine or on a master. */
export class StoredBackup {
  readonly directory: string;
  /** Undefined if the backup has no readable backup.json. */
  readonly manifest: ParsedBackupManifest | undefined;
  /** Set if the directory is the export of this one shard. An export has no shard 0. */
  readonly exportedShardId: ShardId | undefined;
  readonly #listed: ReadonlySet<ShardId> | undefined;
  readonly #read: ReadFile;
  readonly #crc32 = createRealEnv().crc32;
  readonly #verified = new Map<ShardId, VerifiedExport>();
  #masters: Promise<MasterStateView> | undefined;

  private constructor(
    directory: string,
    read: ReadFile,
    manifest: ParsedBackupManifest | undefined,
    exportedShardId?: ShardId,
  ) {
    this.directory = directory;
    this.exportedShardId = exportedShardId;
    this.#read = read;
    this.manifest = manifest;
    this.#listed = manifest && new Set(manifest.shardIds);
  }

  /** Opens a backup on a master. `word` is its directory, or its id from `backup list`. */
  static async onMasters(masters: () => BackupReader, word: string): Promise<StoredBackup> {
    const notHere = `backup ${word} is not found on this machine`;
    const gaps: string[] = [];
    try {
      const { backups: listed, unanswered } = await masters().listWithGaps(path.isAbsolute(word) ? word : "");
      gaps.push(...unanswered);
      const found = listed.find(({ id, directory }) => word === id || path.resolve(word) === directory);
      if (found?.directory) return await StoredBackup.#at(found.directory, readerOfMaster(masters()));
      if (path.isAbsolute(word) && listed.length > 0) throw severalIn(word, listed);
    } catch (error) {
      if (!isOpError(error) || error.code === "DL_ERR_BACKUP_DAMAGED") throw error;
      throw invalidArgument(
        `${notHere}; ${error.code === "DL_ERR_INVALID_ARGUMENT" ? errorDetailOf(error) : error.message}`,
      );
    }
    throw invalidArgument([`${notHere}, nor by the masters: see drumline backup list`, ...gaps].join("; "));
  }

  static async local(word: string): Promise<StoredBackup> {
    const directory = path.resolve(word);
    if (!statSync(directory).isDirectory())
      throw invalidArgument(`${directory} is a file, expected the directory of a backup`);
    if (existsSync(path.join(directory, EXPORT_DESCRIPTION_FILE))) return await StoredBackup.#ofExport(directory);
    const below = await listStoredBackups(createRealFiles(), directory).catch(() => []);
    if (below.some((run) => run.directory !== directory)) throw severalIn(directory, below);
    return await StoredBackup.#at(directory, readHere);
  }

  static async #ofExport(directory: string): Promise<StoredBackup> {
    const file = path.join(directory, EXPORT_DESCRIPTION_FILE);
    const parse = async () => parseExportDescription(await textOf(readHere, file), file);
    const { shardId, index, deploymentId } = await reportingDamage(file, parse);
    const entries = [{ shardId, index, checked: true }];
    const manifest = parseManifest(JSON.stringify({ deploymentId, failed: 0, entries, only: `shard ${shardId}` }));
    return new StoredBackup(directory, readHere, manifest, shardId);
  }

  static async #at(directory: string, read: ReadFile): Promise<StoredBackup> {
    const text = await textOf(read, path.join(directory, MANIFEST_FILE_NAME)).catch((error: unknown) => {
      if (isOpError(error) && error.code === "DL_ERR_BACKUP_DAMAGED") return "";
      throw error;
    });
    return new StoredBackup(directory, read, parseManifest(text));
  }

  /** The reason why the backup is incomplete, according to its manifest. Undefined for a complete backup. */
  get incompleteness(): string | undefined {
    const { manifest, directory } = this;
    if (manifest === undefined) {
      return `${path.join(directory, MANIFEST_FILE_NAME)} is missing or unreadable: the backup was interrupted, or is in progress`;
    }
    if (!manifest.failed) return undefined;
    const { shardId = "?", error = "", checked } = manifest.entries.find((entry) => entry.error !== "") ?? {};
    return `backup ${directory} ${checked ? "is not complete" : "has failed"} for shard ${shardId}: ${error}`;
  }

  /**
   * True if the backup has neither an export nor a failure of this shard. Its export of shard 0 can still list the
   * shard, if the shard was deleted during the backup.
   */
  leavesOut(shardId: ShardId): boolean {
    return this.#listed?.has(shardId) === false;
  }

  /** Throws DL_ERR_BACKUP_DAMAGED if the backup is incomplete. With `force` it returns a warning instead. */
  demandComplete(force: boolean): string | undefined {
    const why = this.incompleteness;
    if (why !== undefined && !force) throw backupDamagedError(`${why}; --force uses what it has`);
    return why && `warning: ${why}`;
  }

  async description(shardId: ShardId): Promise<ExportDescription> {
    const file = this.#fileOf(shardId, EXPORT_DESCRIPTION_FILE);
    const found = await this.checked(shardId, async () => parseExportDescription(await textOf(this.#read, file), file));
    const { deploymentId, entries } = this.manifest ?? {};
    const index = entries?.find((entry) => entry.shardId === shardId)?.index;
    const expected = { shardId, deploymentId: deploymentId || found.deploymentId, index: index || found.index };
    for (const field of ["shardId", "deploymentId", "index"] as const) {
      if (found[field] === expected[field]) continue;
      throw backupDamagedError(
        `${file} belongs to another backup: ${field} is ${found[field]}, expected ${expected[field]}`,
      );
    }
    return found;
  }

  chunks(shardId: ShardId): AsyncIterable<Uint8Array> {
    return this.#read(this.#snapshotOf(shardId));
  }

  snapshot(shardId: ShardId): SnapshotReader {
    return new SnapshotReader(this.chunks(shardId), this.#crc32, this.#snapshotOf(shardId));
  }

  /** Reads and checks the whole export of a shard. A successful result is cached. */
  async verify(shardId: ShardId): Promise<VerifiedExport> {
    const known = this.#verified.get(shardId);
    if (known !== undefined) return known;
    const description = await this.description(shardId);
    const { header, sizeBytes } = await this.checked(shardId, () => this.snapshot(shardId).verify());
    const found = { ...header, sizeBytes };
    for (const field of ["shardId", "index", "term", "sizeBytes"] as const) {
      if (found[field] === description[field]) continue;
      const what = `${field} is ${found[field]}, but ${description[field]} in ${EXPORT_DESCRIPTION_FILE}`;
      throw backupDamagedError(`${this.#snapshotOf(shardId)}: ${what}`);
    }
    const { membership } = header;
    const verified = { description, highest: Math.max(0, ...usedReplicaIds(membership)), membership };
    this.#verified.set(shardId, verified);
    return verified;
  }

  async holdsObjects(shardId: ShardId): Promise<boolean> {
    const { kind } = await this.description(shardId);
    return (
      (kind === "concurrent" || kind === "onDisk") &&
      (await this.checked(shardId, () => isObjectSnapshot(this.snapshot(shardId).payload())))
    );
  }

  /** Decodes the backup's export of shard 0, which has the shards and keyspaces that the masters knew. */
  masters(): Promise<MasterStateView> {
    this.#masters ??= this.#decodeMasters();
    return this.#masters;
  }

  async #decodeMasters(): Promise<MasterStateView> {
    if ((this.exportedShardId ?? MASTER_SHARD_ID) !== MASTER_SHARD_ID) {
      throw invalidArgument(`${this.directory} is an export of shard ${this.exportedShardId}, expected a backup`);
    }
    await this.verify(MASTER_SHARD_ID);
    return await this.checked(MASTER_SHARD_ID, async () => {
      const decoder = new MasterSnapshotDecoder();
      for await (const chunk of this.snapshot(MASTER_SHARD_ID).payload()) decoder.push(chunk);
      return decoder.finish().view();
    });
  }

  /**
   * Runs `read`, which reads the export of this shard, and converts any corruption error into DL_ERR_BACKUP_DAMAGED.
   */
  checked<T>(shardId: ShardId, read: () => Promise<T>): Promise<T> {
    return reportingDamage(this.#snapshotOf(shardId), read);
  }

  #snapshotOf(shardId: ShardId): string {
    return this.#fileOf(shardId, EXPORT_SNAPSHOT_FILE);
  }

  #fileOf(shardId: ShardId, name: string): string {
    return path.join(this.directory, shardId === this.exportedShardId ? "" : shardExportDirectoryName(shardId), name);
  }
}

async function reportingDamage<T>(file: string, read: () => Promise<T>): Promise<T> {
  try {
    return await read();
  } catch (error) {
    if (error instanceof MalformedError) throw backupDamagedError(`${file}: ${error.message}`);
    throw isOpError(error) && DAMAGE.includes(error.code) ? backupDamagedError(errorDetailOf(error)) : error;
  }
}

/**
 * Returns a keyspace of the backup, with its shard ids in the order of the hash slots that the shards serve. Throws
 * DL_ERR_KEYSPACE_NOT_FOUND.
 */
export function requireKeyspaceInBackup(backup: StoredBackup, { keyspaces }: MasterStateView, name: string) {
  const record = keyspaces.get(name);
  if (record === undefined) {
    const names = [...keyspaces.values()].map((one) => one.name).sort();
    const what = `backup ${backup.directory} has no keyspace ${JSON.stringify(name)}`;
    throw new OpError("DL_ERR_KEYSPACE_NOT_FOUND", names.length === 0 ? what : `${what}, only ${names.join(", ")}`);
  }
  if (backup.manifest?.mastersOnly === true) throw backupDamagedError(`backup ${backup.directory} has only shard 0`);
  const shardIds = record.ranges.map(({ shardId }) => shardId);
  if (shardIds.includes(0))
    throw backupDamagedError(`keyspace ${name} still lacked shards at the time of ${backup.directory}`);
  if (shardIds.some((shardId) => backup.leavesOut(shardId))) {
    const what = backup.manifest?.only
      ? `backup ${backup.directory} has only ${backup.manifest.only}, and not keyspace ${name}`
      : `keyspace ${name} was deleted during ${backup.directory}: take an earlier backup`;
    throw new OpError("DL_ERR_KEYSPACE_NOT_FOUND", what);
  }
  return { ...record, shardIds };
}

async function* readHere(file: string): AsyncGenerator<Uint8Array> {
  try {
    yield* readChunks(createRealFiles(), file, LIMITS.backupPieceBytes);
  } catch (error) {
    throw backupDamagedError(Object(error).code === "ENOENT" ? `${file} is missing` : `${file}: ${errorText(error)}`);
  }
}

function readerOfMaster(masters: BackupReader): ReadFile {
  return async function* (file) {
    for (let offset = 0; ;) {
      const data = await masters.read(file, offset);
      if (data === undefined) throw backupDamagedError(`${file} is missing`);
      if (data.length === 0) return;
      yield data;
      offset += data.length;
    }
  };
}

async function textOf(read: ReadFile, file: string): Promise<string> {
  const chunks: Uint8Array[] = [];
  for await (const chunk of read(file)) {
    if (chunks.push(chunk) * LIMITS.backupPieceBytes > TEXT_BYTES_MAX) throw backupDamagedError(`${file} is too large`);
  }
  return new TextDecoder().decode(Buffer.concat(chunks));
}

function severalIn(directory: string, runs: readonly { readonly directory: string }[]): OpError {
  return invalidArgument(`${directory} is a directory of backups: name one, such as ${runs.at(-1)?.directory}`);
}
