/**
 * Calls that list, read and remove stored backups. A backup is stored on the master that was the leader when the backup
 * was made. So the current leader answers for all masters: it queries the other masters with the calls that have "Own"
 * in their names, such as `listOwnBackups`. Those calls are never forwarded.
 *
 * Invariant: a file is reported as missing only if the master that stores the file's backup says so, or if all masters
 * say so.
 */
import * as path from "node:path";
import { EXPORT_DESCRIPTION_FILE, EXPORT_SNAPSHOT_FILE } from "../../nodehost/backups.js";
import { createRealEnv } from "../../shared/env/real-env.js";
import { errorText, OpError } from "../../shared/errors.js";
import { createRealFiles } from "../../shared/files/real-files.js";
import { invalidArgument } from "../../shared/input/arguments.js";
import { LIMITS } from "../../shared/limits.js";
import { MASTER_SERVICE, type Received } from "../../shared/wire/index.js";
import {
  BACKUP_STARTED_FILE_NAME,
  isBackupName,
  isIrreplaceableBackup,
  listStoredBackups,
  MANIFEST_FILE_NAME,
} from "../backup/index.js";
import type { Master } from "../loop/index.js";
import type { PeerAnswer } from "../members/index.js";

/**
 * The states of a backup, in order of precedence. Masters that share a directory may report different states for one
 * backup. The state that comes first here is shown, because the master that reports it knows more. For example, the
 * master that is making a backup reports "running". The others find no manifest yet, and report "interrupted".
 */
const STATES = ["running", "complete", "downloaded", "failed", "interrupted"];

/**
 * Lists the backups of all masters that answer, oldest first. `given` is the directory to list. If it is "", each
 * master lists its `backupDir`.
 */
export async function listBackups(master: Master, backupDir: string | undefined, given: string) {
  const own = await listOwnBackups(master, backupDir, given);
  const answers = await Promise.all(master.peers.askEach(MASTER_SERVICE.listOwnBackups, { directory: given }));
  const lists = [
    { masterId: master.replicaId, ...own },
    ...answers.flatMap(({ master: { replicaId }, reply }) => (reply ? { masterId: replicaId, ...reply } : [])),
  ];
  const unanswered = answers.filter(({ reply }) => reply === undefined).map(silenceText);
  if (given !== "" && !lists.some(({ found }) => found)) {
    const where = lists.length === 1 ? "the leading master" : "the masters";
    throw invalidArgument([`${given} is not found on ${where}`, ...unanswered].join("; "));
  }
  type Listed = (typeof lists)[number]["backups"][number] & { readonly masterId: number };
  const byId = new Map<string, Listed[]>();
  for (const { masterId, backups } of lists) {
    for (const one of backups) byId.set(one.id, [...(byId.get(one.id) ?? []), { ...one, masterId }]);
  }
  const rank = ({ state }: Listed): number => STATES.indexOf(state);
  const backups = [...byId.keys()].sort().flatMap((id) => {
    const same = (byId.get(id) ?? []).sort((a, b) => rank(a) - rank(b));
    const isShared = same.length === lists.length && same.every(({ state }) => state === same[0]?.state);
    const isKnownShared = isShared && (lists.length > 1 || unanswered.length === 0);
    return same.slice(0, 1).map((best) => (isKnownShared || !best.directory ? { ...best, masterId: 0 } : best));
  });
  return { backups, unanswered };
}

function silenceText({ master, error }: PeerAnswer<unknown>): string {
  return `the backups of master ${master.replicaId} are not known: ${errorText(error)}`;
}

/**
 * Lists the backups that this master stores in the directory `given`, or in `backupDir` if `given` is "". Without
 * `given`, the list also includes the latest backups that this master remembers making since it started, such as
 * downloads.
 */
export async function listOwnBackups(master: Master, backupDir: string | undefined, given: string) {
  const directory = given || (backupDir ?? "");
  if (given !== "" && !path.isAbsolute(given))
    throw invalidArgument(`directory is ${given}, expected an absolute path`);
  const files = createRealFiles();
  const found = directory !== "" && (await files.exists(directory));
  const stored = found ? await listStoredBackups(files, directory).catch(unreadable(master, directory)) : [];
  const byId = new Map(stored.map((run) => [run.id, run]));
  for (const { id, directory: own, mastersOnly, only, progress, outcome } of master.backups.recent) {
    if (given !== "" && !byId.has(id)) continue;
    const known = {
      id,
      directory: own,
      mastersOnly,
      ...(only !== "" && { only }),
      shards: progress.total,
      saved: progress.done,
    };
    if (outcome === undefined) byId.set(id, { ...known, state: "running" });
    else if (own !== "" && (await files.exists(own)))
      for (const run of await listStoredBackups(files, own)) byId.set(id, run);
    else if ("error" in outcome) byId.set(id, { ...known, state: "interrupted" });
    else if (own === "") {
      const { failed } = outcome.result;
      byId.set(id, { ...known, saved: known.shards - failed, state: failed === 0 ? "downloaded" : "failed" });
    }
  }
  return { backups: [...byId.values()], found, base: backupDir === undefined ? "" : baseOf(master, backupDir) };
}

function baseOf(master: Master, backupDir: string): string {
  return path.join(backupDir, String(master.options.deploymentId));
}

/** Removes one backup of this deployment from `backupDir`. The leading master calls this to delete old backups. */
export async function removeOwnBackup(master: Master, backupDir: string | undefined, id: string) {
  if (backupDir === undefined) throw invalidArgument(`master ${master.replicaId} has no backupDir`);
  if (!isBackupName(id)) throw invalidArgument(`id is ${JSON.stringify(id.slice(0, 50))}, expected the id of a backup`);
  const directory = path.join(baseOf(master, backupDir), id);
  if (await isIrreplaceableBackup(createRealEnv(), directory, master.store.view())) {
    throw new OpError("DL_ERR_REJECTED", `${directory} is of another deployment or of an earlier keyspace, and stays`);
  }
  await createRealFiles()
    .remove(directory)
    .catch((error: unknown) => {
      throw invalidArgument(`master ${master.replicaId} cannot remove ${directory}: ${errorText(error)}`);
    });
  return {};
}

/** Reads a piece of a file from the first master that has it. */
export async function readBackupChunk(master: Master, request: Received.ReadBackupRequest) {
  const own = await readOwnBackupChunk(master, request);
  if (own.found || own.hasBackup) return own;
  const asked = master.peers.askEach(MASTER_SERVICE.readOwnBackup, request);
  const found = asked.map(async (answer) => {
    const { reply } = await answer;
    return reply?.found || reply?.hasBackup ? reply : Promise.reject();
  });
  return await Promise.any(found).catch(async () => {
    const silent = (await Promise.all(asked)).filter(({ reply }) => reply === undefined);
    if (silent.length === 0) return own;
    throw new OpError("DL_ERR_REJECTED", `${request.path} cannot be read: ${silent.map(silenceText).join("; ")}`);
  });
}

/**
 * Reads a piece of a backup file on this master's disk. Only three kinds of files can be read: a backup's manifest, the
 * description file of a shard's export, and the snapshot file of a shard's export.
 */
export async function readOwnBackupChunk(master: Master, { path: file, offset }: Received.ReadBackupRequest) {
  if (
    !path.isAbsolute(file) ||
    ![MANIFEST_FILE_NAME, EXPORT_DESCRIPTION_FILE, EXPORT_SNAPSHOT_FILE].includes(path.basename(file))
  ) {
    throw invalidArgument(
      `path is ${JSON.stringify(file.slice(0, 300))}, expected the absolute path of a file of a backup`,
    );
  }
  const read = async () => {
    const files = createRealFiles();
    if (!(await files.exists(file))) {
      const run = path.resolve(file, path.basename(file) === MANIFEST_FILE_NAME ? ".." : "../..");
      const names = await files.list(run);
      return {
        found: false,
        hasBackup: names.includes(MANIFEST_FILE_NAME) || names.includes(BACKUP_STARTED_FILE_NAME),
      };
    }
    const handle = await files.open(file, { readOnly: true });
    const data = new Uint8Array(LIMITS.backupPieceBytes);
    const count = await handle.read(data, offset).finally(() => handle.close());
    return { found: true, hasBackup: true, data: data.subarray(0, count) };
  };
  return await read().catch(unreadable(master, file));
}

function unreadable(master: Master, name: string): (error: unknown) => never {
  return (error) => {
    throw invalidArgument(`master ${master.replicaId} cannot read ${name}: ${errorText(error)}`);
  };
}
