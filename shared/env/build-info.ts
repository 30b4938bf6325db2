/** The metric that reports the version of a process. The metric has the same name on hosts and masters. */
import { FEATURE_LEVEL_MAX } from "../types/features.js";
import type { Metrics } from "./env.js";

/** Publishes the version and the highest feature level of this process as the metric `drumline_build_info`. */
export function setBuildInfoMetric(metrics: Metrics, version: string): void {
  const labels = { version, level: String(FEATURE_LEVEL_MAX) };
  metrics
    .gauge("drumline_build_info", "Always 1; the labels give the version and the highest feature level", labels)
    .set(1);
}
