/**
 * Carries out the request that the command `cluster found` or `cluster grow` has left in growth.json. This code runs on
 * the first machine, and makes the admin calls that an operator would make.
 *
 * No change is requested until all machines are up. Adding the machines one at a time would leave the shards with two
 * voters for a while. Such a shard needs both voters for a quorum, so it is unavailable more often than a shard with a
 * single voter.
 *
 * Invariants:
 * - The work may be interrupted anywhere, because each attempt compares the deployment with growth.json again.
 * - Once the masters have accepted all admin calls, this code only waits, so it does not undo an operator's later
 *   decisions.
 */
import type { MasterClient } from "../../../../shared/client/index.js";
import type { Logger } from "../../../../shared/env/env.js";
import { sleep } from "../../../../shared/env/real-env.js";
import { errorText } from "../../../../shared/errors.js";
import { appNameForStorage, type ObjectStorage } from "../../../../shared/types/storage.js";
import { DEFAULT_SHARD_COUNT, MAIN_KEYSPACE_AND_APP } from "../../../server/names.js";
import { type PendingClusterGrowth, removePendingClusterGrowth, writePendingClusterGrowth } from "./growth-file.js";
import { FAULT_TOLERANT_VOTERS_MIN } from "./machines.js";
import {
  assessFaultTolerance,
  type FaultToleranceStatus,
  fetchDeploymentFacts,
  findMasterMachinesWithNoHostUp,
  formatFaultTolerance,
} from "./progress.js";

const ROUND_MS = 500;
const AUDIT = { reason: "growth to several machines" };

/** The options of `carryOutGrowth`, which extends a deployment from its first machine to all of them. */
export interface GrowthOptions {
  readonly data: string;
  readonly admin: MasterClient;
  /** The Raft addresses that the setting `masters` lists. */
  readonly masters: readonly string[];
  /** The shard count for the keyspace of a new deployment. */
  readonly shards: number | "auto" | undefined;
  readonly storage?: ObjectStorage | undefined;
  readonly logger: Logger;
  readonly signal: AbortSignal;
}

/**
 * Carries out the request in growth.json: adds the other machines' masters, and gives the shards their voters. Resolves
 * when the deployment can survive the loss of a machine, or to undefined when `signal` aborts. Never rejects.
 */
export async function carryOutGrowth(
  growth: PendingClusterGrowth,
  options: GrowthOptions,
): Promise<FaultToleranceStatus | undefined> {
  const { data, admin, masters, logger, signal } = options;
  let hasRequested = growth.step === "copy";
  let said = "";
  while (!signal.aborted) {
    let waiting: string;
    try {
      if (!hasRequested) {
        await sendRequests(growth, options);
        await writePendingClusterGrowth(data, { ...growth, step: "copy" });
        hasRequested = true;
      }
      const progress = assessFaultTolerance(masters, await fetchDeploymentFacts(admin));
      if (progress.complete) {
        await removePendingClusterGrowth(data);
        return progress;
      }
      waiting = formatFaultTolerance(progress);
    } catch (error) {
      waiting = errorText(error);
    }
    if (waiting !== said && !signal.aborted) logger.info({ waiting }, "the deployment is growing");
    said = waiting;
    await sleep(ROUND_MS);
  }
  return undefined;
}

/**
 * Sends the admin requests to add the masters, and either to create the keyspace or to add voters. Rejects with the
 * reason if a request cannot be made yet.
 */
async function sendRequests(
  { kind }: PendingClusterGrowth,
  { admin, masters, shards, storage }: GrowthOptions,
): Promise<void> {
  const hosts = await admin.hosts();
  const absent = findMasterMachinesWithNoHostUp(masters, hosts);
  if (absent.length > 0) throw new Error(`no host is up on ${absent.join(", ")}: run drumline serve there`);
  const hasObjects = hosts.some(({ apps }) => apps.includes(MAIN_KEYSPACE_AND_APP));
  // Create the keyspace before adding the masters. In the reverse order, the deployment could have all its masters and
  // look complete while its keyspace is still missing.
  if (kind === "found" && hasObjects && !(await admin.keyspaces()).some(({ name }) => name === MAIN_KEYSPACE_AND_APP)) {
    await admin.createKeyspace(MAIN_KEYSPACE_AND_APP, {
      app: appNameForStorage(MAIN_KEYSPACE_AND_APP, storage),
      shards: shards ?? DEFAULT_SHARD_COUNT,
      voters: FAULT_TOLERANT_VOTERS_MIN,
    });
  }
  for (const address of masters) await admin.addMaster(address, AUDIT);
  if (kind === "grow") await addVoters(admin);
}

/**
 * Raises all shards and the shard defaults to `FAULT_TOLERANT_VOTERS_MIN` voters. A shard that cannot get more voters,
 * for example because of its placement rules, does not hold up the others.
 */
async function addVoters(admin: MasterClient): Promise<void> {
  const change = { voters: FAULT_TOLERANT_VOTERS_MIN, ...AUDIT };
  const refusals: unknown[] = [];
  const attempt = (call: Promise<unknown>): Promise<unknown> => call.catch((error: unknown) => refusals.push(error));
  if ((await admin.shardDefaults()).voters < FAULT_TOLERANT_VOTERS_MIN)
    await attempt(admin.setShardDefaults({ voters: FAULT_TOLERANT_VOTERS_MIN }, AUDIT));
  for (const { name, voters } of await admin.keyspaces()) {
    if (voters < FAULT_TOLERANT_VOTERS_MIN) await attempt(admin.changeKeyspace(name, change));
  }
  for (const { shardId, voters, state } of await admin.shards()) {
    if (voters < FAULT_TOLERANT_VOTERS_MIN && state !== "tombstoned") await attempt(admin.changeShard(shardId, change));
  }
  if (refusals.length > 0) throw refusals[0];
}
