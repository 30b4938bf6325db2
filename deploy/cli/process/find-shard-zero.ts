/**
 * Asks the running masters for the state of shard 0, so that a starting master can find out which member of shard 0 it
 * is (identify.ts).
 */
import type { ReportedMasterMembership } from "../../../master/members/index.js";
import { Access, GrpcClient } from "../../../shared/access/index.js";
import { isOpError, OpError } from "../../../shared/errors.js";
import type { Role } from "../../../shared/types/membership.js";
import { callUnary, MASTER_SERVICE, type Received, type Sent } from "../../../shared/wire/index.js";

/** Timeout of the status call. A master that does not answer delays this process's start by at most this time. */
const ASK_MS = 2_000;

/**
 * The fields with which a master that waits to join shard 0 announces itself to the running masters. Both hold the
 * waiting master's Raft address. It sets `spareAddress` if it is a spare (a standby that replaces a lost master), and
 * `emptyAddress` if its data directory is empty.
 */
type Waiting = Pick<Sent.StatusRequest, "spareAddress" | "emptyAddress">;

/**
 * Asks these masters for the membership of shard 0. Resolves to the most current answer, or to undefined if no master
 * answers. Rejects with DL_ERR_DEPLOYMENT_MISMATCH if a master belongs to another deployment.
 */
export async function fetchShardZeroMembership(
  apiAddresses: readonly string[],
  deploymentId: number,
  access = new Access({}),
  waiting: Waiting = {},
): Promise<ReportedMasterMembership | undefined> {
  const answers = await Promise.all(apiAddresses.map((address) => ask(address, deploymentId, access, waiting)));
  return answers.reduce((best, answer) => (isBetter(answer, best) ? answer : best), undefined);
}

function isBetter(a: ReportedMasterMembership | undefined, b: ReportedMasterMembership | undefined): boolean {
  if (a === undefined || b === undefined) return a !== undefined;
  if (a.led !== b.led) return a.led;
  return a.lineage - b.lineage > 0 || (a.lineage === b.lineage && a.configChangeIndex > b.configChangeIndex);
}

async function ask(
  address: string,
  deploymentId: number,
  access: Access,
  waiting: Waiting,
): Promise<ReportedMasterMembership | undefined> {
  const status = await tryFetchMasterStatus(address, access, waiting);
  if (status === undefined) return undefined;
  if (status.deploymentId !== deploymentId) {
    const what = `the master at ${address} is of deployment ${status.deploymentId}, this is ${deploymentId}`;
    throw new OpError("DL_ERR_DEPLOYMENT_MISMATCH", what);
  }
  const members = status.masters.map((m) => {
    const role: Role = m.role === "nonVoting" ? "nonVoting" : "voter";
    return { replicaId: m.replicaId, raftAddress: m.raftAddress, role };
  });
  const { lineage, configChangeIndex, leaderId } = status;
  return { led: leaderId !== 0, lineage, configChangeIndex, members };
}

/** The status of the master with this API address; undefined if it does not answer. */
export async function tryFetchMasterStatus(
  address: string,
  access: Access,
  waiting: Waiting = {},
): Promise<Received.StatusReply | undefined> {
  const client = new GrpcClient(address, access);
  try {
    return await callUnary(client, MASTER_SERVICE.status, waiting, { timeoutMs: ASK_MS });
  } catch (error) {
    if (isOpError(error)) return undefined;
    throw error;
  } finally {
    client.close();
  }
}
