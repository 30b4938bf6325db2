/**
 * Opens copies of a host's data directory and reports their content. It runs as a child process, because damage may end
 * the process. It reads lines "<directory> <walk|-|machine>" from stdin and answers each with one line of JSON
 * (Opened). "machine" means a directory of kv-disk.
 */
import { createHash } from "node:crypto";
import { createInterface } from "node:readline";
import { dataPathsOf, readIdentity } from "../../../nodehost/api/index.js";
import { KvDiskMachine } from "../../../nodehost/apps/kv-disk/kv-disk-machine.js";
import { createLmdbCheckpointFactory } from "../../../nodehost/logdb/lmdb-checkpoint.js";
import type { RecoveredReplica } from "../../../nodehost/logdb/port.js";
import type { WalLogDb } from "../../../nodehost/logdb/wal-logdb.js";
import { openWalLogDb } from "../../../nodehost/logdb/wal-open.js";
import { createSnapshotStore } from "../../../nodehost/rsm/index.js";
import { createRealEnv } from "../../../shared/env/real-env.js";
import { errorText } from "../../../shared/errors.js";
import { createRealFiles } from "../../../shared/files/real-files.js";

export interface Opened {
  /** Digest of everything that was recovered. */
  readonly content: string;
  /** Reported damage. A damaged part never runs as if it were intact. */
  readonly reported: readonly string[];
}

export type OpenMode = "walk" | "-" | "machine";

const env = createRealEnv();
const files = createRealFiles();

async function open(dataDir: string, walk: boolean): Promise<Opened> {
  const paths = dataPathsOf({ dataDir });
  const identity = await readIdentity(files, dataDir);
  const logDb = await openWalLogDb({
    files,
    walDir: paths.wal,
    dataDir: paths.logDb,
    dataSetId: identity?.dataSetId ?? "",
    env,
    checkpointStore: createLmdbCheckpointFactory(env.crc32, { walk }),
    onFatal: (error) => process.stderr.write(`${errorText(error)}\n`),
    segmentSizes: { firstBytes: 64 * 1024, maxBytes: 64 * 1024 },
  });
  try {
    const { removed, incomplete } = logDb.recovery();
    const replicas = logDb.list().present.flatMap((key) => logDb.state(key) ?? []);
    const reported = incomplete === undefined ? [] : [incomplete];
    const content: unknown[] = [removed];
    const inOrder = [...replicas].sort((a, b) => a.shardId - b.shardId);
    for (const replica of inOrder) content.push(await readReplica(replica, { logDb, paths, reported }));
    return { content: JSON.stringify(content), reported };
  } finally {
    await logDb.close();
  }
}

interface ReadContext {
  readonly logDb: WalLogDb;
  readonly paths: { readonly snapshots: string };
  readonly reported: string[];
}

async function readReplica(replica: RecoveredReplica, { logDb, paths, reported }: ReadContext): Promise<unknown> {
  const { shardId, replicaId, hardState, first, last, precedingTerm, snapshot, damage } = replica;
  if (damage !== undefined) {
    reported.push(damage);
    return { shardId, replicaId, damaged: true };
  }
  const hash = createHash("sha256");
  try {
    for (let next = first; next <= last;) {
      for (const block of await logDb.read(replica, next, last, 1 << 20)) {
        hash.update(block.bytes);
        next = block.last + 1;
      }
    }
    const store = createSnapshotStore({ files, directory: paths.snapshots, crc32: env.crc32 });
    if (snapshot !== undefined) {
      for await (const bytes of store.load(snapshot, (sessions) => hash.update(sessions))) hash.update(bytes);
    }
  } catch (error) {
    reported.push(errorText(error));
  }
  return {
    shardId,
    replicaId,
    hardState,
    first,
    last,
    precedingTerm,
    snapshot: snapshot?.index,
    hash: hash.digest("hex"),
  };
}

/** Opens a kv-disk machine and digests all its pairs, by writing a snapshot. */
async function openMachine(directory: string): Promise<Opened> {
  const machine = new KvDiskMachine(directory);
  const index = await machine.open();
  try {
    const hash = createHash("sha256");
    const write = async (bytes: Uint8Array): Promise<void> => {
      hash.update(bytes);
    };
    await machine.saveSnapshot(machine.prepareSnapshot(), { write }, new AbortController().signal);
    return { content: JSON.stringify([index, machine.getHash(), hash.digest("hex")]), reported: [] };
  } finally {
    await machine.close();
  }
}

for await (const line of createInterface({ input: process.stdin })) {
  const [directory = "", mode] = line.split(" ");
  const opening = mode === "machine" ? openMachine(directory) : open(directory, mode === "walk");
  const opened = await opening.catch((error: unknown): Opened => ({ content: "", reported: [errorText(error)] }));
  process.stdout.write(`${JSON.stringify(opened)}\n`);
}
