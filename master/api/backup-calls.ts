/** Calls that make, follow, list and read backups. The leading master answers them. */
import * as path from "node:path";
import { EXPORTED_DESCRIPTION, EXPORTED_SNAPSHOT } from "../../nodehost/backups.js";
import { errorText, OpError } from "../../shared/errors.js";
import { createRealFiles } from "../../shared/files/real-files.js";
import { LIMITS } from "../../shared/limits.js";
import { pulled } from "../../shared/pulled.js";
import { FEATURES, versionOfLevel } from "../../shared/types/features.js";
import { supports } from "../db/index.js";
import {
  type BackupOperation,
  type BackupResult,
  type DownloadPart,
  downloadTarget,
  listRuns,
  MANIFEST,
} from "../loop/index.js";
import { invalid } from "./audit.js";
import type { OrderContext } from "./host-orders.js";

interface RunRequest {
  readonly directory: string;
  readonly keep: number;
  readonly mastersOnly: boolean;
  readonly detach: boolean;
}

/** `backupDir` is the setting of this master. */
export async function runBackup({ master }: OrderContext, backupDir: string | undefined, request: RunRequest) {
  const { keep, mastersOnly } = request;
  const directory = request.directory || backupDir;
  if (directory === undefined)
    invalid("directory is missing, and the masters have no backupDir: give one, or download");
  const operation = master.beginBackup({ directory, keep: keep === 0 ? Number.POSITIVE_INFINITY : keep, mastersOnly });
  if (!request.detach) await operation.ended;
  return replyOf(operation);
}

/** Throws DL_ERR_OPERATION_NOT_FOUND, or the error with which the backup has ended. */
export function getBackup({ master }: OrderContext, { id }: { readonly id: string }) {
  const operation = master.backups.recent.find((one) => one.id === id);
  if (operation !== undefined) return replyOf(operation);
  const why = "if another master has begun it, drumline backup list shows whether it is complete";
  throw new OpError("DL_ERR_OPERATION_NOT_FOUND", `the leading master has not run backup ${id.slice(0, 50)}; ${why}`);
}

function replyOf({ id, directory, progress, outcome }: BackupOperation) {
  if (outcome !== undefined && "error" in outcome) throw outcome.error;
  const { entries = [], pruned = [], warnings = [], failed = 0 }: Partial<BackupResult> = outcome?.result ?? {};
  const lists = { entries: [...entries], pruned: [...pruned], warnings: [...warnings] };
  return { id, directory, ...progress, running: outcome === undefined, failed, ...lists };
}

/** Throws DL_ERR_VERSION while a host may be too old to stream its exports. */
export async function* downloadBackup(context: OrderContext, mastersOnly: boolean, signal: AbortSignal) {
  const { env, master, view } = context;
  if (!mastersOnly && !supports(view.db, "createCopy")) {
    const version = versionOfLevel(FEATURES.createCopy);
    throw new OpError("DL_ERR_VERSION", `a download needs version ${version} or later on all masters and hosts`);
  }
  let operation: BackupOperation | undefined;
  const parts = pulled<DownloadPart>((send) => {
    operation = master.backups.begin(mastersOnly, () => downloadTarget(env, send, signal));
    return operation.ended;
  });
  for await (const part of parts) yield { ...part, id: operation?.id ?? "", ...operation?.progress };
}

/** The backups in the directory, and those that this master has made since its start. Oldest first. */
export async function listBackups({ master }: OrderContext, backupDir: string | undefined, given: string) {
  const directory = given || (backupDir ?? "");
  if (given !== "" && !path.isAbsolute(given)) invalid(`directory is ${given}, expected an absolute path`);
  const files = createRealFiles();
  if (given !== "" && !(await files.exists(given))) invalid(`${given} is not found on the leading master`);
  const stored = directory === "" ? [] : await listRuns(files, directory).catch(unreadable(directory));
  const byId = new Map(stored.map((run) => [run.id, run]));
  for (const { id, directory: own, mastersOnly, progress, outcome } of master.backups.recent) {
    if (given !== "" && !byId.has(id)) continue;
    const known = { id, directory: own, mastersOnly, shards: progress.total, saved: progress.done };
    if (outcome === undefined) byId.set(id, { ...known, state: "running" });
    else if ("error" in outcome) byId.set(id, { ...known, state: "interrupted" });
    else if (own === "") {
      const { failed } = outcome.result;
      byId.set(id, { ...known, saved: known.shards - failed, state: failed === 0 ? "downloaded" : "failed" });
    } else if (await files.exists(own)) for (const run of await listRuns(files, own)) byId.set(id, run);
  }
  return { backups: [...byId.values()].sort((a, b) => (a.id < b.id ? -1 : 1)) };
}

interface ReadRequest {
  readonly path: string;
  readonly offset: number;
}

/** Reads a piece of one of the three kinds of files that a backup has. */
export async function readBackup({ path: file, offset }: ReadRequest) {
  if (!path.isAbsolute(file) || ![MANIFEST, EXPORTED_DESCRIPTION, EXPORTED_SNAPSHOT].includes(path.basename(file))) {
    invalid(`path is ${JSON.stringify(file.slice(0, 300))}, expected the absolute path of a file of a backup`);
  }
  const read = async () => {
    const files = createRealFiles();
    if (!(await files.exists(file))) return { found: false };
    const handle = await files.open(file, { readOnly: true });
    const data = new Uint8Array(LIMITS.backupPieceBytes);
    const count = await handle.read(data, offset).finally(() => handle.close());
    return { found: true, data: data.subarray(0, count) };
  };
  return await read().catch(unreadable(file));
}

function unreadable(name: string): (error: unknown) => never {
  return (error) => invalid(`the leading master cannot read ${name}: ${errorText(error)}`);
}
