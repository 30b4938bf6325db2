/**
 * The process of the master that `drumline serve` runs on one of several machines; run-cluster.ts starts it.
 *
 * Invariant: an empty directory becomes a master only if running masters have added it, or if it creates a new
 * deployment. To create a deployment, the directory needs a pending request from the command `cluster found`, and every
 * other machine in `masters` must confirm that it runs no master.
 */
import "../../process/quiet-grpc.js";
import { checkSchedules } from "../../../../master/loop/index.js";
import { confirmMasterAddressMove, type ReportedMasterMembership } from "../../../../master/members/index.js";
import { Access } from "../../../../shared/access/index.js";
import type { MasterConfig } from "../../../../shared/config/index.js";
import { sleep } from "../../../../shared/env/real-env.js";
import { withPortOffset } from "../../../../shared/input/host-port.js";
import { waitForParentConnection } from "../../../../shared/instances/index.js";
import { tlsAndTokenOptionsOf } from "../../../server/settings.js";
import { EXIT_CODES } from "../../common/failure.js";
import { Output } from "../../common/output.js";
import { fetchShardZeroMembership } from "../../process/find-shard-zero.js";
import { createProcessLogger } from "../../process/logger.js";
import { ProcessLifecycle } from "../../process/process-lifecycle.js";
import { initialMasterMembersOf, openMaster } from "../../process/run-master.js";
import { startUp } from "../../process/start-up.js";
import { readPendingClusterGrowth, removePendingClusterGrowth } from "./growth-file.js";
import { isNobodyListening } from "./vacant.js";

const ASK_AGAIN_MS = 500;

/** The message with which `serve` starts this process. */
export interface MasterProcessOptions {
  readonly json: boolean;
  /** The directory of `serve`. The master's directory is `values.data`. */
  readonly data: string;
  readonly raftAddress: string;
  readonly values: MasterConfig;
}

startUp("server");
const parent = await waitForParentConnection();
const { json, data, raftAddress, values } = parent.data as MasterProcessOptions;
const output = new Output(json);
const lifecycle = new ProcessLifecycle(json);
const logger = createProcessLogger(output, values.logLevel);

/**
 * Waits until this master may start. If the running masters have added it as a new member, resolves to their
 * membership. Resolves to undefined if this master restarts on its own data, or creates a new deployment.
 */
async function untilMember(
  present: readonly number[],
  onWaiting: (why: string) => void,
): Promise<ReportedMasterMembership | undefined> {
  const { masters = [], spareMasters = [], deploymentId } = values;
  const others = [...masters, ...spareMasters].filter((address) => address !== raftAddress);
  const apiAddresses = others.map((address) => withPortOffset(address, 1));
  const access = new Access({ tls: tlsAndTokenOptionsOf(values)?.mutualTls });
  const isSpare = spareMasters.includes(raftAddress);
  const waiting = { spareAddress: isSpare ? raftAddress : "", emptyAddress: present.length === 0 ? raftAddress : "" };
  for (;;) {
    const known = await fetchShardZeroMembership(apiAddresses, deploymentId, access, waiting);
    const here = known?.members.find((member) => member.raftAddress === raftAddress);
    const isAdded = known?.led === true && here?.role === "nonVoting" && here.replicaId > Math.max(0, ...present);
    // Return the other masters' answer (`known`) only if it says that this master was added. Any other answer may be
    // outdated: a master that is replaying its log may still report the first master's address from before
    // `cluster grow` changed it.
    if (isAdded || present.length > 0) return isAdded ? known : undefined;
    const growth = await readPendingClusterGrowth(data);
    const founds = growth?.kind === "found" && growth.step === "order" && known === undefined;
    const unsure = founds ? await notVacant(masters.filter((address) => address !== raftAddress)) : [];
    if (founds && unsure.length === 0) return undefined;
    if (growth !== undefined && known !== undefined) {
      logger.warn(
        { deploymentId },
        "the deployment already has masters, so this directory's request to found it is ignored",
      );
      await removePendingClusterGrowth(data);
    }
    if (founds) onWaiting(`before it founds the deployment, it must know that no master runs at ${unsure.join(", ")}`);
    else onWaiting(isSpare && here === undefined ? "it is a spare, and no master is lost" : whyWaiting(known, others));
    await sleep(ASK_AGAIN_MS);
  }
}

/**
 * Takes the Raft addresses of masters that do not answer, and returns those at which a master may still be running. An
 * address is ruled out only if nobody listens on its API port, which is the Raft port plus 1.
 */
async function notVacant(raftAddresses: readonly string[]): Promise<string[]> {
  const vacant = await Promise.all(raftAddresses.map((address) => isNobodyListening(withPortOffset(address, 1))));
  return raftAddresses.filter((_, at) => !vacant[at]);
}

function whyWaiting(known: ReportedMasterMembership | undefined, others: readonly string[]): string {
  if (known === undefined) {
    const hint = "a deployment begins with drumline cluster found or drumline cluster grow on its first machine";
    return `no master answers at ${others.join(", ")} (do the certificates match?); ${hint}`;
  }
  if (!known.led) return "the other masters have no leader";
  if (known.members.some((member) => member.raftAddress === raftAddress)) {
    const sooner = `drumline master status says what that waits for, and drumline master replace ${raftAddress} --yes does it now`;
    return `its data is gone, so the leading master replaces it after downAfter; ${sooner}`;
  }
  return `founding and growth add it when all machines run; otherwise run drumline master add ${raftAddress}`;
}

async function open(): Promise<void> {
  try {
    checkSchedules(values);
    const members = initialMasterMembersOf(values);
    const initial = members.slice(0, 1).filter((member) => member.raftAddress === raftAddress);
    let waiting = "";
    const onWaiting = (why: string): void => {
      if (why !== waiting) logger.warn({ why }, "the master's directory is empty, so it waits to be added");
      waiting = why;
    };
    const known = async (present: readonly number[]): Promise<ReportedMasterMembership | undefined> => {
      const answer = await untilMember(present, onWaiting);
      waiting = "";
      return answer;
    };
    const whyStarting = (): string => (waiting === "" ? "" : `waits to be added: ${waiting}`);
    const context = { output, values, lifecycle, members, raftAddress, known, assumeNew: false };
    const master = await openMaster({
      ...context,
      joining: { initial, whyStarting },
      move: await readPendingClusterGrowth(data),
    });
    // Read growth.json again, because `untilMember` may have removed it meanwhile.
    const growth = await readPendingClusterGrowth(data);
    if (growth !== undefined) await confirmMasterAddressMove(master.store, master.options.env, growth);
    parent.sendReady();
  } catch (error) {
    // Send the failure to the parent process now, before `lifecycle` closes the IPC channel.
    await parent.sendFailure(error);
    throw error;
  }
}

// Exits without a message, because the parent process prints why the master did not start.
await lifecycle.run(values.shutdownTimeout, open).catch(() => process.exit(EXIT_CODES.failed));
