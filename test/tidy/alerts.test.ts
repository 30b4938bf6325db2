/** The alert rules and the queries of Grafana in deploy/monitoring, as Prometheus evaluates them. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { ALERT_RULES, type AlertCase, checkAlerts, promtool, skipWithoutPromtool } from "../kit/promtool.js";
import { tempDir } from "../kit/temp.js";
import { read } from "./scan.js";

const skip = skipWithoutPromtool();
const PAY = 'keyspace="main",type="order",method="pay"';

test("Prometheus accepts every rule, and every query of Grafana", { skip }, async () => {
  const { panels }: { panels: { targets: { expr: string }[] }[] } = JSON.parse(read("deploy/monitoring/grafana.json"));
  const rules = panels
    .flatMap(({ targets }) => targets)
    .map(({ expr }, at) => ({ record: `panel${at}`, expr: expr.replaceAll("$__rate_interval", "1m") }));
  const file = join(await tempDir(), "panels.json");
  writeFileSync(file, JSON.stringify({ groups: [{ name: "panels", rules }] }));
  promtool(["check", "rules", ALERT_RULES, file]);
});

test("alerts about objects fire for lasting trouble, also while leaders move, and not for a moment", { skip }, () => {
  const at = (time: string, series: AlertCase["series"], ...firing: string[]): AlertCase => ({
    at: time,
    series,
    firing,
  });
  const failing = (host: string): string => `drumline_object_failing{${PAY},instance="${host}"}`;
  const runs = (outcome: string): string => `drumline_object_runs_total{${PAY},outcome="${outcome}"}`;
  const waiting = 'drumline_object_waiting_seconds{keyspace="main"}';
  const budget = 'drumline_object_budget_ratio{keyspace="main",budget="failed"}';
  const alert = (name: string, severity: string, labels: string): string =>
    `{alertname="${name}",severity="${severity}",${labels}}`;
  const moved = { [failing("a")]: "1x11 stale", [failing("b")]: "_x14 1x20" };
  return checkAlerts([
    at("6m", moved, alert("DrumlineObjectsFailing", "ticket", PAY)),
    at("6m", { [failing("a")]: "1x8 stale" }),
    at("1m", { [`drumline_object_stopped{${PAY}}`]: "0 1x8" }, alert("DrumlineObjectsStopped", "page", PAY)),
    at(
      "12m",
      { [runs("failed")]: "0+6x60", [runs("returned")]: "0+94x60" },
      alert("DrumlineObjectRunsFailing", "ticket", PAY),
    ),
    at("12m", { [runs("failed")]: "0+4x60", [runs("refused")]: "0+96x60" }),
    at("7m", { [waiting]: "0+15x16 0+15x16" }, alert("DrumlineObjectsWaiting", "ticket", 'keyspace="main"')),
    at("7m", { [waiting]: "0+15x6 0x30" }),
    at("3m", { [budget]: "0.8x20" }, alert("DrumlineObjectShardNearLimit", "page", 'keyspace="main",budget="failed"')),
    at("3m", { [budget]: "0.79x20" }),
  ]);
});

test("the alert about a failed backup lasts until any master completes one", { skip }, () => {
  const series = (complete: string) => ({
    'drumline_master_backup_failed_timestamp_seconds{instance="a"}': "200x60",
    'drumline_master_backup_complete_timestamp_seconds{instance="a"}': "100x60",
    'drumline_master_backup_complete_timestamp_seconds{instance="b"}': complete,
  });
  const cases = [
    { at: "11m", series: series("0x60"), firing: ['{alertname="DrumlineBackupFailed",severity="ticket"}'] },
    { at: "11m", series: series("0x42 300x17"), firing: [] },
  ];
  return checkAlerts(cases, "DrumlineBackup.*");
});
