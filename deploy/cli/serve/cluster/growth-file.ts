/**
 * `growth.json` in the first machine's directory, which records a pending request of the command `cluster found` or
 * `cluster grow`. The file is on the same disk as the data. So a machine that has lost its disk has lost the request
 * too, and does not create the deployment a second time, whatever its command line and settings say. The file is
 * removed when the request has been carried out.
 */
import { join } from "node:path";
import { z } from "zod";
import { replaceFileDurably } from "../../../../nodehost/datadir/host-dir.js";
import { OpError } from "../../../../shared/errors.js";
import { readWholeFile } from "../../../../shared/files/port.js";
import { createRealFiles } from "../../../../shared/files/real-files.js";

const FILE = "growth.json";

const SCHEMA = z.object({
  version: z.literal(1),
  kind: z.enum(["found", "grow"]),
  /** Raft address of the master that runs in this directory. */
  master: z.string(),
  /**
   * How far the request has got. The steps are, in this order:
   * - "move": `cluster grow` is moving the master to its new address. The membership of shard 0 may still have the old
   *   address.
   * - "order": the admin requests (growth.ts) have not all been accepted yet. They add the masters, and either create
   *   the keyspace or add voters.
   * - "copy": the masters have accepted all admin requests, and are copying the data to the other machines.
   */
  step: z.enum(["move", "order", "copy"]),
  /** The lineage of shard 0 before its master moved to the new address. */
  lineageBefore: z.int().min(0),
  /** The lineage of shard 0 after its master moved to the new address. */
  lineage: z.int().min(0),
});

/**
 * The content of growth.json: a request that is not yet carried out, either to create a cluster (the command
 * `cluster found`) or to extend a single process to a cluster (`cluster grow`).
 */
export type PendingClusterGrowth = z.infer<typeof SCHEMA>;

/** Reads growth.json, or resolves to undefined if the directory has none. Rejects with DL_ERR_LOGDB_CORRUPT. */
export async function readPendingClusterGrowth(data: string): Promise<PendingClusterGrowth | undefined> {
  const files = createRealFiles();
  const path = join(data, FILE);
  if (!(await files.exists(path))) return undefined;
  const text = Buffer.from(await readWholeFile(files, path)).toString("utf8");
  try {
    return SCHEMA.parse(JSON.parse(text));
  } catch {
    throw new OpError("DL_ERR_LOGDB_CORRUPT", `${path} is damaged, or was written by a newer version`);
  }
}

/** Writes growth.json atomically. After a crash the file has either the old or the new content. */
export function writePendingClusterGrowth(data: string, growth: PendingClusterGrowth): Promise<void> {
  return replaceFileDurably(createRealFiles(), data, FILE, Buffer.from(`${JSON.stringify(growth, null, 2)}\n`));
}

/** Removes growth.json. Resolves when the removal is durable. */
export async function removePendingClusterGrowth(data: string): Promise<void> {
  const files = createRealFiles();
  await files.remove(join(data, FILE));
  await files.syncDirectory(data);
}
