/**
 * The origin of the deployment (shared/types/deployment.ts), and the commands that record it.
 *
 * Invariant: once `foundingIdOf` has returned an id, it never returns another one. Clients would take that for another
 * deployment. So a founding id is accepted only before the first shard, and every backup with shards has it.
 */
import { bool, type Infer, type InferKinds, list, record, u64 } from "../../../shared/codec/record.js";
import { ANCESTORS_MAX } from "../../../shared/types/deployment.js";

const Ancestors = list(record({ deploymentId: u64, foundingId: u64 }));

/** The ancestry as shard 0 stores it. */
export const AncestryRecord = record({
  /** 0 unless the command `foundDeployment` has set it. */
  foundingId: u64,
  /** True while the deployment refuses the application's calls, because it began beside the backups of another one. */
  awaitsRestore: bool,
  ancestors: Ancestors,
});
export type AncestryRecord = Infer<typeof AncestryRecord>;

export const NO_ANCESTRY: AncestryRecord = { foundingId: 0, ancestors: [], awaitsRestore: false };

/** The founding id of all deployments that had shards before feature level 12. */
const EARLY_FOUNDING_ID = 1;

export const ANCESTRY_COMMANDS = {
  foundDeployment: record({ foundingId: u64, awaitsRestore: bool }),
  /** Adds ancestors, and ends the wait for a restore. */
  confirmDeployment: record({ ancestors: Ancestors }),
};
type AncestryCommand = InferKinds<typeof ANCESTRY_COMMANDS>;

interface Founded {
  readonly ancestry: AncestryRecord;
  readonly nextShardId: number;
}

/** Returns 0 while the deployment can still get a founding id. */
export function foundingIdOf({ ancestry, nextShardId }: Founded): number {
  return ancestry.foundingId || (nextShardId > 1 ? EARLY_FOUNDING_ID : 0);
}

/** Returns the record after the command. */
export function applyAncestryCommand(db: Founded, c: AncestryCommand): AncestryRecord {
  const { ancestry } = db;
  if (c.kind === "foundDeployment")
    return foundingIdOf(db) === 0
      ? { ...ancestry, foundingId: c.foundingId, awaitsRestore: c.awaitsRestore }
      : ancestry;
  const all = [...ancestry.ancestors, ...c.ancestors].map(
    (ref) => [`${ref.deploymentId}.${ref.foundingId}`, ref] as const,
  );
  return { ...ancestry, ancestors: [...new Map(all).values()].slice(-ANCESTORS_MAX), awaitsRestore: false };
}
