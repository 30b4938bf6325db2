/**
 * Exports a snapshot of a running replica: of its current state, or of a state that was pinned earlier.
 * nodehost/datadir/exported.ts describes the format.
 */
import * as path from "node:path";
import { OpError } from "../../../shared/errors.js";
import type { Index } from "../../../shared/types/ids.js";
import { writeExport } from "../../datadir/exported.js";
import type { Replica, SnapshotOptions } from "../../engine/index.js";
import type { SnapshotStream } from "../../rsm/types.js";
import type { Parts } from "../parts/parts.js";
import type { SnapshotExporter } from "../requests/shard-calls.js";

/** The state of a replica at one log index. The state stays in memory until it is exported or closed. */
export interface PinnedReplicaState {
  readonly index: Index;
  /**
   * Writes the export to a directory. It can be called only once. Rejects with DL_ERR_CANCELED if the replica has
   * stopped or restored a snapshot since the state was pinned.
   */
  exportTo(exportPath: string): Promise<unknown>;
  /** Like `exportTo`, but yields the export in parts instead of writing it to a directory. */
  stream(): AsyncIterable<ExportPart>;
  close(): Promise<void>;
}

/**
 * One part of a streamed export. The first part has only the description, which is the JSON of export.json without the
 * fields `version` and `sizeBytes`. All later parts have only data.
 */
export interface ExportPart {
  readonly description: string;
  readonly data: Uint8Array;
}

/** An open snapshot, and the wall-clock time at which it was opened. */
interface Opened {
  readonly stream: SnapshotStream;
  readonly atMs: number;
}

/** Returns a function that exports a snapshot of a running replica to the directory `exportPath`. */
export function createSnapshotExporter(parts: Parts): SnapshotExporter {
  return (replica, options, catchUp) =>
    exportSnapshot(parts, replica, options.exportPath ?? "", () => openCurrent(parts, replica, options, catchUp));
}

/** Captures the replica's current state for a later export. It writes nothing, so it is fast even for a large state. */
export async function pinReplicaStateForExport(parts: Parts, replica: Replica): Promise<PinnedReplicaState> {
  const stream = await replica.rsm.streamSnapshot(new AbortController().signal);
  const opened = { stream, atMs: parts.env.wallClockMs() };
  return {
    index: stream.meta.index,
    exportTo: (exportPath) => exportSnapshot(parts, replica, exportPath, async () => opened),
    stream: () => streamExport(parts, replica, async () => opened),
    close: () => stream.close(),
  };
}

async function exportSnapshot(
  parts: Parts,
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
  if (await parts.files.exists(exportPath))
    throw new OpError("DL_ERR_INVALID_ARGUMENT", `${exportPath} already exists`);
  const { stream, description } = await openExport(parts, replica, open);
  try {
    await writeExport(parts.files, exportPath, description, stream.chunks);
    return description.index;
  } finally {
    await stream.close();
  }
}

/** Yields the parts of an export of the state that the replica has when `catchUp` has resolved. */
export function streamCurrentExport(
  parts: Parts,
  replica: Replica,
  catchUp: () => Promise<void>,
): AsyncGenerator<ExportPart> {
  return streamExport(parts, replica, () => openCurrent(parts, replica, {}, catchUp));
}

async function openCurrent(
  parts: Parts,
  replica: Replica,
  options: SnapshotOptions,
  catchUp: () => Promise<void>,
): Promise<Opened> {
  await catchUp();
  return { stream: await replica.snapshotter.open(options), atMs: parts.env.wallClockMs() };
}

async function* streamExport(parts: Parts, replica: Replica, open: () => Promise<Opened>): AsyncGenerator<ExportPart> {
  const { stream, description } = await openExport(parts, replica, open);
  try {
    yield { description: JSON.stringify(description), data: new Uint8Array(0) };
    for await (const data of stream.chunks) if (data.length > 0) yield { description: "", data };
  } finally {
    await stream.close();
  }
}

async function openExport({ identity, logDb }: Parts, replica: Replica, open: () => Promise<Opened>) {
  const { shardId, replicaId } = replica;
  const bootstrap = logDb.state({ shardId, replicaId })?.bootstrap;
  if (bootstrap === undefined) throw new OpError("DL_ERR_SHARD_NOT_FOUND", `shard ${shardId}`);
  if (replica.role === "witness") throw new OpError("DL_ERR_REJECTED", "a witness has no data to export");
  const { stream, atMs } = await open();
  const { index, term } = stream.meta;
  const { app, kind, config } = bootstrap;
  const { deploymentId } = identity;
  return {
    stream,
    description: { deploymentId, shardId, app, kind, index, term, config, exportedAtMs: Math.floor(atMs) },
  };
}
