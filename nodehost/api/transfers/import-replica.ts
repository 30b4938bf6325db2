/**
 * Creates a replica with a new membership from an exported snapshot. The import runs either in the directory of a
 * stopped host (see nodehost/tools/import.ts), or on a running host on which only the shard is stopped
 * (`NodeHost.importReplica`).
 *
 * Invariants: the new members have replica ids that the shard never used, because their logs start empty and an id must
 * never vote twice. All former ids are marked as removed and the lineage is raised, so that former replicas that return
 * fence themselves. The config change index stays as it was at the snapshot. Writes after the snapshot are lost.
 */
import * as path from "node:path";
import type { Crc32 } from "../../../shared/codec/crc32.js";
import { OpError } from "../../../shared/errors.js";
import type { Files } from "../../../shared/files/port.js";
import { invalidArgument } from "../../../shared/input/arguments.js";
import { BOOLEAN, DRY_RUN, NUMBER, OptionTable, rule, STRING } from "../../../shared/input/option-table.js";
import {
  type HostId,
  type Index,
  isUuid,
  type ReplicaId,
  type ShardId,
  type Target,
  type Term,
} from "../../../shared/types/ids.js";
import { firstTermOfLineage, type Membership } from "../../../shared/types/membership.js";
import { EXPORT_SNAPSHOT_FILE, type ExportDescription, readExportDescription } from "../../datadir/exported.js";
import type { StoppedShardStorage } from "../../engine/index.js";
import { readChunks, readSnapshotHeader } from "../../rsm/index.js";
import { checkMembers } from "../options/options.js";

/** The rule for the members of a shard. */
export const MEMBERS = rule(
  "a Map from replica ids to addresses",
  (members) => typeof Object(members).get === "function",
);
/** Checks an `ImportedReplica`. */
export const IMPORTED_REPLICA = new OptionTable<ImportedReplica>({
  from: STRING,
  replicaId: NUMBER,
  members: MEMBERS,
  lineage: NUMBER,
  replace: BOOLEAN,
  dryRun: DRY_RUN,
});

/** The options for importing a replica from an exported snapshot. */
export interface ImportedReplica {
  /** Directory of the export. */
  readonly from: string;
  /** The replica for this host. It must be one of `members`. */
  readonly replicaId: ReplicaId;
  /** All voters of the new membership, with their host ids or addresses. Pass the same map on every host. */
  readonly members: ReadonlyMap<ReplicaId, Target>;
  /**
   * Minimum lineage of the new membership. The import raises the export's lineage by 1. That is not enough if the shard
   * was recovered from a lost quorum after the export, by making a surviving replica the only voter, because that
   * recovery has raised the lineage too. The same is true after an earlier import. In these cases, pass the shard's last
   * lineage + 1.
   */
  readonly lineage?: number;
  /** Removes the shard's data on this host first. Default false: the import fails if such data exists. */
  readonly replace?: boolean;
  /** Reports the result without changing anything. Default false. */
  readonly dryRun?: boolean;
}

/** The changes that an import has made or, with `dryRun`, would make. */
export interface ImportReport {
  readonly shardId: ShardId;
  readonly replicaId: ReplicaId;
  /** The id of the host. "" if its data directory is new and nothing was imported. */
  readonly hostId: HostId;
  readonly app: string;
  readonly index: Index;
  readonly term: Term;
  /** Wall clock of the exporting host, in milliseconds since 1970. */
  readonly exportedAtMs: number;
  readonly before: Membership;
  readonly after: Membership;
  /** The shard's old replicas on this host. The import removes their data. */
  readonly replaced: readonly ReplicaId[];
  readonly done: boolean;
}

const CHUNK_BYTES = 256 * 1024;

/** An import after its options were checked against the export. */
export interface ImportPlan {
  readonly description: ExportDescription;
  readonly before: Membership;
  readonly after: Membership;
}

/** The stopped shard on this host into which a snapshot is imported. */
export interface ImportDestination extends StoppedShardStorage {
  readonly files: Files;
  readonly hostId: HostId;
}

/**
 * Imports the replica as `planImport` has planned. The new replica is durable before old ones are removed, so an
 * interrupted import can be repeated.
 */
export async function executeImportPlan(
  place: ImportDestination,
  options: ImportedReplica,
  plan: ImportPlan,
): Promise<ImportReport> {
  const { hostId, logDb } = place;
  const { replicaId } = options;
  const { shardId } = plan.description;
  checkOwnTarget(options, hostId);
  const here = logDb.list().present.flatMap((key) => (key.shardId === shardId ? [key.replicaId] : []));
  const isLanded = here.includes(replicaId);
  if (isLanded) checkSameImport(place, options, plan);
  const replaced = here.filter((id) => id !== replicaId);
  if (replaced.length > 0 && options.replace !== true) {
    const what = `shard ${shardId} has replica ${replaced.join(", ")} here; replace it, or use another host`;
    throw new OpError("DL_ERR_SHARD_ALREADY_EXISTS", what);
  }
  const report = { ...buildPlannedImportReport(options, plan), hostId, replaced };
  if (options.dryRun === true) return report;
  if (!isLanded) await land(place, options, plan);
  for (const old of replaced) await place.remove(old);
  return { ...report, done: true };
}

/** Builds the report of an import that has not been carried out yet. */
export function buildPlannedImportReport(
  { replicaId }: ImportedReplica,
  { description, before, after }: ImportPlan,
): ImportReport {
  const { shardId, app, index, term, exportedAtMs } = description;
  const what = { shardId, replicaId, app, index, term, exportedAtMs, before, after };
  return { ...what, hostId: "", replaced: [], done: false };
}

/**
 * Checks the options against the export. Throws DL_ERR_INVALID_ARGUMENT (not an export, or invalid ids or members),
 * DL_ERR_LOGDB_CORRUPT and DL_ERR_VERSION.
 */
export async function planImport(files: Files, crc32: Crc32, options: ImportedReplica): Promise<ImportPlan> {
  const { from, members, replicaId } = options;
  checkMembers("members", members);
  const description = await readExportDescription(files, from);
  const header = await readSnapshotHeader(files, path.join(from, EXPORT_SNAPSHOT_FILE), crc32);
  for (const field of ["shardId", "index", "term"] as const) {
    if (header[field] === description[field]) continue;
    const what = `${from}: ${field} is ${header[field]} in the snapshot, ${description[field]} in its description`;
    throw new OpError("DL_ERR_LOGDB_CORRUPT", what);
  }
  const before = header.membership;
  const used = usedReplicaIds(before);
  if (!members.has(replicaId)) throw invalidArgument(`replica ${replicaId} is not among the members given`);
  for (const [id, target] of members) {
    if (used.has(id)) throw invalidArgument(`replica id ${id} was used before; take ids above ${Math.max(...used)}`);
    if (target.trim() === "") throw invalidArgument(`replica ${id} has no target`);
  }
  const targets = new Set([...members.values()].map((target) => target.trim().toLowerCase()));
  if (targets.size !== members.size) throw invalidArgument("two members have the same target");
  const after: Membership = {
    lineage: Math.max(before.lineage + 1, options.lineage ?? 0),
    configChangeIndex: before.configChangeIndex,
    voters: new Map(members),
    nonVotings: new Map(),
    witnesses: new Map(),
    removed: used,
  };
  return { description, before, after };
}

/** Every replica id that the shard has ever used. */
export function usedReplicaIds(m: Membership): Set<ReplicaId> {
  const used = new Set(m.removed);
  for (const group of [m.voters, m.nonVotings, m.witnesses]) for (const id of group.keys()) used.add(id);
  return used;
}

/**
 * Throws unless the replica that is already stored here was imported from the same export. An interrupted or repeated
 * import may continue, but replacing any other replica with this id would let the id vote twice.
 */
function checkSameImport(
  { logDb }: ImportDestination,
  { replicaId }: ImportedReplica,
  { description }: ImportPlan,
): void {
  const { shardId, index, term } = description;
  const snapshot = logDb.state({ shardId, replicaId })?.snapshot;
  if (snapshot?.index === index && snapshot.term === term) return;
  const what = `replica ${replicaId} of shard ${shardId} is here already, and not from this export: take a new id`;
  throw new OpError("DL_ERR_SHARD_ALREADY_EXISTS", what);
}

function checkOwnTarget({ members, replicaId }: ImportedReplica, hostId: HostId): void {
  const target = members.get(replicaId) ?? "";
  if (!isUuid(target) || target === hostId) return;
  throw new OpError("DL_ERR_HOST_MISMATCH", `replica ${replicaId} is to be on host ${target}, this is host ${hostId}`);
}

/**
 * Stores the imported replica: first it writes and syncs the whole snapshot file, and then it appends the bootstrap
 * record to the log. The import takes effect only with that record.
 */
async function land(place: ImportDestination, options: ImportedReplica, plan: ImportPlan): Promise<void> {
  const { shardId, kind, app, index, term, sizeBytes } = plan.description;
  const { replicaId } = options;
  const meta = { shardId, replicaId, index, term, sizeBytes, directory: "", membership: plan.after };
  const chunks = readChunks(place.files, path.join(options.from, EXPORT_SNAPSHOT_FILE), CHUNK_BYTES);
  const stored = await place.snapshots.receive({ replicaId, onDisk: kind === "onDisk" }, meta, chunks);
  const initial = { ...plan.after, voters: new Map() };
  const config = JSON.stringify({ ...JSON.parse(plan.description.config), shardId, replicaId });
  await place.append({
    shardId,
    replicaId,
    bootstrap: { join: true, kind, app, initial, config },
    snapshot: { meta: { ...stored, membership: plan.after }, reset: true },
    // The snapshot keeps its term, which log matching and `checkSameImport` rely on.
    hardState: { term: firstTermOfLineage(plan.after.lineage, term), vote: 0, commit: index },
  });
}
