/**
 * `drumline demo`: runs a whole deployment on this machine, with a process for each part. While clients write, the
 * deployment loses a NodeHost and its leading master, and repairs itself. Then every write is checked. This file
 * handles the overall timeout, the output and the exit code; demo-scenario.ts contains the steps.
 *
 * Invariant: the exit code depends only on the numbers of lost, duplicated and acknowledged writes, on whether the
 * shards are fully replicated, and on whether their replicas are equal.
 */
import { fileURLToPath } from "node:url";
import { DOWN_AFTER_MIN_MS } from "../../../shared/config/index.js";
import { errorText, isOpError, OpError } from "../../../shared/errors.js";
import { exactDurationText } from "../../../shared/text/duration.js";
import { exitCodeOf, withCluster } from "../local/cluster-lifecycle.js";
import { ClusterFailure, Deadline } from "../local/deadline.js";
import type { LocalCluster } from "../local/local-cluster.js";
import { evaluateDemoReport } from "./demo-report.js";
import { DemoScenario, type DemoScenarioOptions } from "./demo-scenario.js";
import { DemoView } from "./demo-view.js";

export interface DemoOptions extends DemoScenarioOptions {
  /** If true, the demo exits after it has checked the writes. If false, the deployment keeps running. */
  readonly once: boolean;
  /** Write the report as one JSON object to the last line of stdout, and progress to stderr. */
  readonly json: boolean;
  /**
   * Directory for data and logs, which is kept after the demo. By default the demo uses a temporary directory, and
   * removes it unless the demo failed.
   */
  readonly keep?: string | undefined;
}

/** Time limit for everything up to the report. */
const TOTAL_LIMIT_MS = 240_000;
/**
 * Upper limit of --down-after. The demo waits that long to detect the dead host, and must still finish within
 * `TOTAL_LIMIT_MS`.
 */
const DOWN_AFTER_DEMO_MAX_MS = 30_000;

/** Resolves to the exit code. Rejects with DL_ERR_INVALID_ARGUMENT for invalid numbers. */
export async function runDemo(options: DemoOptions): Promise<number> {
  check(options);
  const view = new DemoView(options.json);
  const { downAfterMs, keep } = options;
  const hostFlags = (): string[] => ["--apps", `${fileURLToPath(new URL("./demo-app.js", import.meta.url))},kv-disk`];
  return await withCluster({ name: "demo", downAfterMs, keep, hostFlags }, view, (cluster, stop) =>
    runIn(cluster, options, view, stop),
  );
}

async function runIn(cluster: LocalCluster, options: DemoOptions, view: DemoView, stop: AbortSignal): Promise<number> {
  const limit = new Deadline(TOTAL_LIMIT_MS, stop);
  const story = new DemoScenario({ cluster, options, view, limit });
  try {
    const report = await story.run();
    const verdict = evaluateDemoReport(report);
    view.report(report, verdict);
    if (!options.once && !stop.aborted) {
      story.resumeWrites();
      view.stayUp(cluster.hints());
      await new Promise<void>((done) => stop.addEventListener("abort", () => done(), { once: true }));
    }
    return verdict.ok ? 0 : 1;
  } catch (error) {
    if (stop.aborted) {
      view.failed();
      return exitCodeOf(stop);
    }
    const isExpected = error instanceof ClusterFailure || isOpError(error);
    view.problem(isExpected || !(error instanceof Error) ? errorText(error) : (error.stack ?? error.message));
    return 1;
  } finally {
    story.close();
  }
}

function check({ hosts, voters, downAfterMs }: DemoOptions): void {
  if (hosts <= voters) {
    const what = `${hosts} hosts for ${voters} voters, expected at least one host more: it replaces the one killed`;
    throw new OpError("DL_ERR_INVALID_ARGUMENT", what);
  }
  if (downAfterMs < DOWN_AFTER_MIN_MS || downAfterMs > DOWN_AFTER_DEMO_MAX_MS) {
    const [min, max] = [exactDurationText(DOWN_AFTER_MIN_MS), exactDurationText(DOWN_AFTER_DEMO_MAX_MS)];
    throw new OpError(
      "DL_ERR_INVALID_ARGUMENT",
      `down-after is ${exactDurationText(downAfterMs)}, expected ${min} to ${max}`,
    );
  }
}
