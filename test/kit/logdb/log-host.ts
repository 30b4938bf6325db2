/**
 * The log of a host for fault tests: a WAL on SimDisk, a checkpoint store with faults, manual time, and methods to find
 * and damage frames on the disk.
 */
import assert from "node:assert/strict";
import type { LogUpdate, ReplicaKey } from "../../../nodehost/logdb/port.js";
import {
  type FrameHeader,
  FrameHeaderPlacement,
  FrameParser,
  frameLayout,
  segmentChecksumSeed,
  WAL_BLOCK_BYTES,
} from "../../../nodehost/logdb/wal-format.js";
import type { WalLogDb } from "../../../nodehost/logdb/wal-logdb.js";
import { openWalLogDb, type WalLogDbOptions } from "../../../nodehost/logdb/wal-open.js";
import { decodeSegmentList, segmentFileName } from "../../../nodehost/logdb/wal-segments.js";
import { SimDisk } from "../../../nodehost/testkit/files/sim-disk.js";
import {
  hardStateOf,
  makeEntryBlock,
  SAMPLE_BOOTSTRAP_RECORD,
  seededRandomFunction,
} from "../../../nodehost/testkit/logdb/support.js";
import type { FatalStorageError } from "../../../shared/errors.js";
import { readWholeFile } from "../../../shared/files/port.js";
import { ManualClock } from "../manual-clock.js";
import { SimCheckpointDisk } from "./sim-checkpoint.js";

/** Space for about a dozen small frames. */
export const SEGMENT_BYTES = 128 * 1024;

export const A = { shardId: 1, replicaId: 1 };
export const B = { shardId: 2, replicaId: 1 };
export const C = { shardId: 3, replicaId: 1 };

export class Host {
  readonly disk: SimDisk;
  readonly checkpoints = new SimCheckpointDisk();
  readonly fatal: FatalStorageError[] = [];
  clock = new ManualClock();

  constructor(disk = new SimDisk()) {
    this.disk = disk;
  }

  open(extra: Partial<WalLogDbOptions> = {}): Promise<WalLogDb> {
    return openWalLogDb({
      files: this.disk,
      walDir: "/wal",
      dataDir: "/data",
      dataSetId: "set-1",
      env: this.clock.env,
      checkpointStore: this.checkpoints.factory,
      onFatal: (error) => this.fatal.push(error),
      segmentSizes: { firstBytes: SEGMENT_BYTES, maxBytes: SEGMENT_BYTES },
      ...extra,
    });
  }

  /** Simulates a crash without closing, so that the last frame is not sealed. */
  kill(seed = 1): void {
    const random = seededRandomFunction(seed);
    this.disk.crash(random);
    this.checkpoints.crash(random);
    this.clock = new ManualClock();
  }

  used(): { readonly id: number; readonly generation: number; readonly length: number }[] {
    const row = this.checkpoints.rows.get("segments");
    return row === undefined ? [] : [...decodeSegmentList(row).used];
  }

  /** Headers of all frames, segment by segment. */
  async frames(): Promise<{ readonly path: string; readonly header: FrameHeader }[]> {
    const found: { path: string; header: FrameHeader }[] = [];
    const crc32 = this.clock.env.crc32;
    for (const { id, generation } of this.used()) {
      const path = `/wal/${segmentFileName(id)}`;
      const seed = segmentChecksumSeed(crc32, "set-1", id, generation);
      const parser = new FrameParser(await readWholeFile(this.disk, path), { id, generation, seed }, crc32);
      for (let block = 0; block < parser.blockCount; block++) {
        const header = parser.header(block);
        if (header?.part === FrameHeaderPlacement.Head) found.push({ path, header });
      }
    }
    return found;
  }

  /** Damages the given parts of the frame with this sequence. */
  async damage(sequence: number, parts: readonly ("head" | "body" | "trailer")[]): Promise<void> {
    const frame = (await this.frames()).find(({ header }) => header.sequence === sequence);
    assert.ok(frame, `no frame ${sequence}`);
    const { header, path } = frame;
    const layout = frameLayout(header.recordCount, header.bodyBytes);
    const start = header.startBlock * WAL_BLOCK_BYTES;
    if (parts.includes("head")) this.disk.flip(path, start + 17);
    if (parts.includes("body")) this.disk.flip(path, start + layout.bodyOffset + 40);
    if (parts.includes("trailer")) this.disk.flip(path, start + layout.trailerOffset + 17);
  }
}

export function create(key: ReplicaKey): LogUpdate {
  return { ...key, bootstrap: SAMPLE_BOOTSTRAP_RECORD, hardState: hardStateOf(1, 0) };
}

export function entry(key: ReplicaKey, index: number, bytes = 0): LogUpdate {
  return { ...key, blocks: [makeEntryBlock(key.shardId, index, 1, { bytes })], hardState: hardStateOf(1, index - 1) };
}

/** Appends two entries for each of A, B and C, with one frame per entry. */
export async function sixFrames(host: Host): Promise<{ readonly db: WalLogDb; readonly last: number }> {
  const db = await host.open();
  await db.append([create(A), create(B), create(C)]);
  let last = 0;
  for (const index of [1, 2]) for (const key of [A, B, C]) last = await db.append([entry(key, index)]);
  return { db, last };
}

export function damages(db: WalLogDb): string[] {
  return db
    .list()
    .present.filter((key) => db.state(key)?.damage !== undefined)
    .map((key) => `${key.shardId}`)
    .sort();
}
