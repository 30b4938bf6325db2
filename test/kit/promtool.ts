/** Runs `promtool` of Prometheus, from the PATH, on the alert rules of deploy/monitoring. */
import { spawnSync } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { parse } from "yaml";
import { tempDir } from "./temp.js";

export const ALERT_RULES = fileURLToPath(new URL("../../../deploy/monitoring/alerts.yml", import.meta.url));

/** Value for the `skip` option of a test: false, or the reason. */
export function skipWithoutPromtool(): string | false {
  return spawnSync("promtool", ["--version"]).status === 0 ? false : "needs promtool";
}

/** Throws with the output if it fails. */
export function promtool(args: readonly string[], input = ""): void {
  const { status, stdout, stderr } = spawnSync("promtool", args, { input, encoding: "utf8" });
  if (status !== 0) throw new Error(`promtool ${args.join(" ")}:\n${stdout}${stderr}`);
}

export interface AlertCase {
  /** Values in the notation of promtool, one every 15 seconds or `interval`, by series. */
  readonly series: Readonly<Record<string, string>>;
  readonly at: string;
  /** The labels of all alerts that fire then, in the notation of a series, without `alertstate`. */
  readonly firing: readonly string[];
}

/** Checks which alerts fire, of those whose names match. */
export async function checkAlerts(
  cases: readonly AlertCase[],
  names = "DrumlineObject.*",
  interval = "15s",
): Promise<void> {
  const expr = `sum without (alertstate) (ALERTS{alertstate="firing", alertname=~"${names}"})`;
  const tests = cases.map(({ series, at, firing }) => ({
    interval,
    input_series: Object.entries(series).map(([name, values]) => ({ series: name, values })),
    promql_expr_test: [{ expr, eval_time: at, exp_samples: firing.map((labels) => ({ labels, value: 1 })) }],
  }));
  const directory = await tempDir();
  const [file, rules] = [join(directory, "alerts.json"), join(directory, "rules.json")];
  writeFileSync(rules, JSON.stringify({ groups: groupsWith(names) }));
  writeFileSync(file, JSON.stringify({ rule_files: [rules], evaluation_interval: interval, tests }));
  promtool(["test", "rules", file]);
}

/** Leaves out the other alerts, because promtool evaluates every rule at every step of every case. */
function groupsWith(names: string): object[] {
  const { groups }: { groups: { rules: { alert?: string }[] }[] } = parse(readFileSync(ALERT_RULES, "utf8"));
  const chosen = new RegExp(`^(?:${names})$`);
  return groups.map((group) => ({
    ...group,
    rules: group.rules.filter(({ alert }) => alert === undefined || chosen.test(alert)),
  }));
}
