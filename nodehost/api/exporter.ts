/** Exports snapshots of running replicas, at once or from a pinned state. exported.ts describes the format. */
import * as path from "node:path";
import { OpError } from "../../shared/errors.js";
import type { Index } from "../../shared/types/ids.js";
import { writeExport } from "../datadir/exported.js";
import type { Replica } from "../engine/index.js";
import type { SnapshotStream } from "../rsm/types.js";
import type { Exporter } from "./calls.js";
import type { Parts } from "./parts.js";

/** The state of a replica at one index, which stays in memory until it is exported or closed. */
export interface PinnedState {
  readonly index: Index;
  /** Works once. Rejects with DL_ERR_CANCELED if the replica has stopped or restored a snapshot since the pin. */
  exportTo(exportPath: string): Promise<unknown>;
  close(): Promise<void>;
}

/** A snapshot, and the wall clock when it was opened. */
interface Opened {
  readonly stream: SnapshotStream;
  readonly atMs: number;
}

export function exporterOf(parts: Parts): Exporter {
  return (replica, options) =>
    exportSnapshot(parts, replica, options.exportPath ?? "", async () => {
      return { stream: await replica.snapshotter.open(options), atMs: parts.env.wallClockMs() };
    });
}

/** Writes nothing, so it takes little time also for a large state. */
export async function pinState(parts: Parts, replica: Replica): Promise<PinnedState> {
  const stream = await replica.rsm.streamSnapshot(new AbortController().signal);
  const opened = { stream, atMs: parts.env.wallClockMs() };
  return {
    index: stream.meta.index,
    exportTo: (exportPath) => exportSnapshot(parts, replica, exportPath, async () => opened),
    close: () => stream.close(),
  };
}

async function exportSnapshot(
  { files, identity, logDb }: Parts,
  replica: Replica,
  exportPath: string,
  open: () => Promise<Opened>,
): Promise<Index> {
  if (!path.isAbsolute(exportPath)) {
    throw new OpError(
      "DL_ERR_INVALID_ARGUMENT",
      `exportPath is ${JSON.stringify(exportPath)}, expected an absolute path`,
    );
  }
  if (await files.exists(exportPath)) throw new OpError("DL_ERR_INVALID_ARGUMENT", `${exportPath} already exists`);
  const { shardId, replicaId } = replica;
  const bootstrap = logDb.state({ shardId, replicaId })?.bootstrap;
  if (bootstrap === undefined) throw new OpError("DL_ERR_SHARD_NOT_FOUND", `shard ${shardId}`);
  if (replica.role === "witness") throw new OpError("DL_ERR_REJECTED", "a witness has no data to export");
  const { stream, atMs } = await open();
  try {
    const { index, term } = stream.meta;
    const { app, kind, config } = bootstrap;
    const { deploymentId } = identity;
    const description = { deploymentId, shardId, app, kind, index, term, config, exportedAtMs: Math.floor(atMs) };
    await writeExport(files, exportPath, description, stream.chunks);
    return index;
  } finally {
    await stream.close();
  }
}
