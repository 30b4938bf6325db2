/** `drumline cluster status`: says whether the deployment survives the loss of any one machine. */
import type { DetailedStatus, MasterClient } from "../../../../shared/client/index.js";
import { sleep } from "../../../../shared/env/real-env.js";
import { isOpError } from "../../../../shared/errors.js";
import { escapeControlChars } from "../../common/escape.js";
import { EXIT_CODES } from "../../common/failure.js";
import type { Output } from "../../common/output.js";
import { printBackupAndAccessStatus } from "../../common/protection.js";
import {
  assessFaultTolerance,
  type FaultToleranceStatus,
  fetchDeploymentFacts,
  formatFaultTolerance,
} from "./progress.js";

const POLL_MS = 500;
/**
 * Matches the codes of permanent errors, which end the command even with --wait. Other errors can come from masters
 * that are starting or electing a leader.
 */
const LASTING = /^DL_ERR_(PERMISSION_DENIED|VERSION|INVALID_)/;

/** The options of `showCluster`. */
export interface ClusterStatusOptions {
  /** The client that calls the masters. */
  readonly admin: MasterClient;
  /** Raft addresses of the masters, as listed in the settings. */
  readonly listed: readonly string[];
  readonly wait: boolean;
}

/**
 * Returns exit code 0 only if the deployment survives the loss of a machine. With `wait`, it waits for that state, and
 * prints a line whenever the status changes.
 */
export async function showCluster(output: Output, { admin, listed, wait }: ClusterStatusOptions): Promise<number> {
  let shown = "";
  for (;;) {
    try {
      const progress = assessFaultTolerance(listed, await fetchDeploymentFacts(admin));
      const news = `${formatFaultTolerance(progress)} ${progress.waiting[0]?.split(":")[0]}`;
      if (news !== shown) await show(output, progress, await admin.detailed.status(), progress.complete || !wait);
      shown = news;
      if (progress.complete || !wait) return progress.complete ? EXIT_CODES.ok : EXIT_CODES.failed;
    } catch (error) {
      if (!wait || !isOpError(error) || LASTING.test(error.code)) throw error;
      if (error.code !== shown) output.note(`waiting for the masters: ${escapeControlChars(error.message)}`);
      shown = error.code;
    }
    await sleep(POLL_MS);
  }
}

async function show(
  output: Output,
  progress: FaultToleranceStatus,
  status: DetailedStatus,
  isLast: boolean,
): Promise<void> {
  if (output.json) {
    const { backup, certificates, accessNotes } = status;
    output.object({ ...progress, backup, certificates, accessNotes });
    return;
  }
  await output.learnNames(progress.waiting);
  output.line(formatFaultTolerance(progress));
  for (const line of progress.waiting) output.line(`  ${escapeControlChars(output.named(line))}`);
  if (isLast) await printBackupAndAccessStatus(output, status);
}
