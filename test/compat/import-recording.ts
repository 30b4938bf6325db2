/** The layout of `<release>/imports/`, which record-imports.ts writes and recorded-imports.e2e.test.ts opens. */
import { join } from "node:path";
import type { ObjectClient, ObjectRecord } from "../../nodehost/objects.js";
import { overdueRing } from "../kit/purses.js";
import { recordingFolder } from "./pack.js";

/** It has a tarball for each storage, with `data/` (the directory of `open`) and `answers.json`. */
export const importsFolder = (release: string): string => join(recordingFolder(release), "imports");

/** What the release itself answered. */
export interface ImportAnswers {
  /** The final export, with revisions. */
  readonly records: readonly ObjectRecord[];
  readonly work: UnfinishedWork;
}

export interface UnfinishedWork {
  readonly heldObjects: number;
  readonly awaitingReplies: number;
}

export async function countUnfinishedWork(client: ObjectClient): Promise<UnfinishedWork> {
  const shards = await client.status();
  const sum = (field: keyof UnfinishedWork): number => shards.reduce((total, shard) => total + (shard[field] ?? 0), 0);
  return { heldObjects: sum("heldObjects"), awaitingReplies: sum("awaitingReplies") };
}

/** Several pages for each shard, so that the import can be interrupted between them. */
export const RING_KEYS = Array.from({ length: 1_600 }, (_, number) => `ring-${number}`);
export const RING = overdueRing(RING_KEYS);

/** The input of the interrupted import. The expired purse comes first, so that it is among the held objects. */
export const RING_INPUT = RING.records.toReversed();

/** Purses that were corrected with `keepWork`: one with an open effect, and one with an open ask. */
export const CORRECTED_KEYS = {
  inSnapshot: ["early-payer", "early-asker"],
  inLog: ["late-payer", "late-asker"],
} as const;
