/** The alert rules and the queries of Grafana in deploy/monitoring, as Prometheus evaluates them. */
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { ALERT_RULES, type AlertCase, checkAlerts, promtool, skipWithoutPromtool } from "../kit/promtool.js";
import { tempDir } from "../kit/temp.js";
import { read } from "./scan.js";

const skip = skipWithoutPromtool();
const PAY = 'keyspace="main",type="order",method="pay"';
const ticket = (name: string, ...labels: string[]): string =>
  `{${[`alertname="${name}"`, 'severity="ticket"', ...labels].join(",")}}`;

test("Prometheus accepts every rule, and every query of Grafana", { skip }, async () => {
  const { panels }: { panels: { targets: { expr: string }[] }[] } = JSON.parse(read("deploy/monitoring/grafana.json"));
  const rules = panels
    .flatMap(({ targets }) => targets)
    .map(({ expr }, at) => ({ record: `panel${at}`, expr: expr.replaceAll("$__rate_interval", "1m") }));
  const file = join(await tempDir(), "panels.json");
  writeFileSync(file, JSON.stringify({ groups: [{ name: "panels", rules }] }));
  promtool(["check", "rules", ALERT_RULES, file]);
});

test("alerts about objects fire for persistent trouble, also while leaders move, and not for a brief one", {
  skip,
}, () => {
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

test(
  "a heap that stays nearly full raises a ticket alert, and one that keeps refusing writes raises a page alert",
  { skip },
  () =>
    checkAlerts(
      [
        { at: "11m", series: { drumline_heap_live_ratio: "0.7x60" }, firing: [ticket("DrumlineHeapNearlyFull")] },
        { at: "11m", series: { drumline_heap_live_ratio: "0.69x60" }, firing: [] },
        // Each deletion lets a few writes pass.
        {
          at: "3m",
          series: { drumline_heap_full: "1 0 ".repeat(8).trim() },
          firing: ['{alertname="DrumlineHeapFull",severity="page"}'],
        },
        { at: "3m", series: { drumline_heap_full: "1 0x20" }, firing: [] },
      ],
      "DrumlineHeap.*",
    ),
);

test(
  "a persistent lack of capacity or spread raises a ticket, and shards that keep refusing writes raise a page",
  { skip },
  () =>
    checkAlerts(
      [
        { at: "16m", series: { drumline_master_room_short: "1x70" }, firing: [ticket("DrumlineRoomShort")] },
        {
          at: "16m",
          series: { drumline_master_disks_nearly_full: "2x70" },
          firing: [ticket("DrumlineDisksNearlyFull")],
        },
        {
          at: "61m",
          series: { drumline_master_shards_not_spread: "3x250" },
          firing: [ticket("DrumlineShardsNotSpread")],
        },
        // Balancing spreads the shards some minutes after a zone has returned.
        { at: "61m", series: { drumline_master_shards_not_spread: "3x60 0x190" }, firing: [] },
        {
          at: "3m",
          series: { drumline_master_shards_refusing_writes: "1 0 ".repeat(8).trim() },
          firing: ['{alertname="DrumlineShardsRefuseWrites",severity="page"}'],
        },
        { at: "3m", series: { drumline_master_shards_refusing_writes: "1 0x20" }, firing: [] },
      ],
      "Drumline(Room|Disks|ShardsNot|ShardsRefuse).*",
    ),
);

test("a shard that stays too large for auto raises a ticket", { skip }, () =>
  checkAlerts(
    [
      { at: "16m", series: { drumline_master_shards_oversized: "1x70" }, firing: [ticket("DrumlineShardsOversized")] },
      { at: "16m", series: { drumline_master_shards_oversized: "1x24 0x50" }, firing: [] },
    ],
    "DrumlineShardsOversized",
  ),
);

test("a split that lasts a minute raises a page, and three that are aborted in a row raise a ticket", { skip }, () =>
  checkAlerts(
    [
      {
        at: "2m",
        series: { drumline_master_split_open_seconds: "0+15x10" },
        firing: ['{alertname="DrumlineShardFrozen",severity="page"}'],
      },
      {
        at: "2m",
        series: {
          'drumline_object_frozen_seconds{keyspace="main"}': "0+15x10",
          drumline_master_split_open_seconds: "0x10",
        },
        firing: ['{alertname="DrumlineShardFrozen",severity="page"}'],
      },
      {
        at: "2m",
        series: { drumline_master_split_open_seconds: "2x10", drumline_master_split_failures: "2x10" },
        firing: [],
      },
      // The leading master changes.
      { at: "2m", series: { drumline_master_split_failures: "3x5 0x5" }, firing: [ticket("DrumlineSplitsFailing")] },
      { at: "5m", series: { drumline_master_split_failures: "3x5 0x20" }, firing: [] },
    ],
    "DrumlineShardFrozen|DrumlineSplitsFailing",
  ),
);

test("the alert about a failed backup lasts until any master completes one", { skip }, () => {
  const series = (complete: string) => ({
    'drumline_master_backup_failed_timestamp_seconds{instance="a"}': "200x60",
    'drumline_master_backup_complete_timestamp_seconds{instance="a"}': "100x60",
    'drumline_master_backup_complete_timestamp_seconds{instance="b"}': complete,
  });
  const cases = [
    { at: "11m", series: series("0x60"), firing: ['{alertname="DrumlineBackupFailed",severity="ticket"}'] },
    { at: "11m", series: series("0x42 300x17"), firing: [] },
    // The only master restarts, and reads its log again.
    {
      at: "12m",
      series: {
        drumline_master_backup_failed_timestamp_seconds: "200x30 stale _x8 0 200x9",
        drumline_master_backup_complete_timestamp_seconds: "100x30 stale _x8 0 100x9",
      },
      firing: [ticket("DrumlineBackupFailed")],
    },
  ];
  return checkAlerts(cases, "DrumlineBackupFailed");
});

test("alerts say that a backup is overdue, or that nobody makes any", { skip }, () => {
  const series = (due: string, complete: string) => ({
    drumline_master_backup_due_timestamp_seconds: due,
    drumline_master_backup_complete_timestamp_seconds: complete,
  });
  // The clock of promtool begins in 1970, so a time long ago is negative.
  const longAgo = `${-8 * 86_400}x99`;
  const cases = [
    { at: "7h", series: series("3600x99", "1x99"), firing: [] },
    { at: "8h", series: series("3600x99", longAgo), firing: [ticket("DrumlineBackupOverdue")] },
    { at: "8h", series: series("3600x90 90000x9", "1x99"), firing: [] },
    { at: "8h", series: series("0x99", "1x99"), firing: [] },
    { at: "2h", series: series("0x99", longAgo), firing: [ticket("DrumlineNoBackups")] },
  ];
  return checkAlerts(cases, "Drumline(BackupOverdue|NoBackups)", "5m");
});

test("alerts about certificates begin 21 days ahead, last through a restart, and end with the renewal", {
  skip,
}, () => {
  const of = (labels: string): string => `drumline_certificate_expiry_timestamp_seconds{${labels}}`;
  const own = 'certificate="own",instance="a"';
  const endS = 21 * 86_400 + 60;
  const firing = [ticket("DrumlineCertificateExpiring", own)];
  const cas = { [of('certificate="ca",instance="a"')]: `${endS}x20`, [of('certificate="ca",instance="b"')]: "9e9x20" };
  const cases = [
    { at: "1m", series: { [of(own)]: `${endS}x20`, ...cas }, firing: [] },
    { at: "2m", series: { [of(own)]: `${endS}x20` }, firing },
    { at: "5m", series: { [of(own)]: `${endS}x8 stale` }, firing },
    { at: "5m", series: { [of(own)]: `${endS}x18 9e9x2` }, firing: [] },
    { at: "2m", series: cas, firing: [ticket("DrumlineCaExpiring")] },
  ];
  return checkAlerts(cases, "Drumline(Certificate|Ca)Expiring");
});

test("a master that is down is noticed under any job name, also if it is no target any more", { skip }, () => {
  const pod = (name: string): string => `job="kubernetes-pods",instance="${name}"`;
  const away = { [`drumline_master_masters_away{${pod("leader")}}`]: "0x4 1x40" };
  const down = {
    [`up{${pod("master")}}`]: "1x4 0x40",
    [`drumline_master_term{${pod("master")}}`]: "3x4 stale",
    [`up{${pod("another program")}}`]: "1x4 0x40",
  };
  const cases = [
    { at: "8m", series: down, firing: [ticket("DrumlineMasterDown", pod("master"))] },
    { at: "8m", series: { ...down, ...away }, firing: [ticket("DrumlineMasterDown", pod("master"))] },
    { at: "8m", series: away, firing: [ticket("DrumlineMasterDown")] },
    { at: "4m", series: { ...down, ...away }, firing: [] },
  ];
  return checkAlerts(cases, "DrumlineMasterDown");
});

test("shards without a leader raise a page even if the masters cannot report them", { skip }, () => {
  const page = ['{alertname="DrumlineShardsUnavailable",severity="page"}'];
  const series = (leading: string, hears: string, unavailable: string, leaderless: string) => ({
    'drumline_master_leading{instance="m"}': leading,
    'drumline_master_bus_connected{instance="m"}': hears,
    'drumline_master_shards_unavailable{instance="m"}': unavailable,
    'drumline_replicas_leaderless{instance="h"}': leaderless,
  });
  const cases = [
    // The masters lose their leader after two minutes, and the page does not resolve even for a moment.
    ...["2m15s", "20m"].map((at) => ({ at, series: series("1x8 0x90", "1x99", "1x8 0x90", "1x99"), firing: page })),
    { at: "2m", series: { drumline_replicas_leaderless: "1x9" }, firing: page },
    { at: "2m", series: series("1x9", "0x9", "0x9", "1x9"), firing: page },
    // One host is cut off, and the masters know that its shards have leaders.
    { at: "2m", series: series("1x9", "1x9", "0x9", "1x9"), firing: [] },
    { at: "2m", series: series("0x9", "1x9", "0x9", "0x9"), firing: [] },
    // The quorum depends on a host that keeps crashing.
    { at: "10m", series: series("1x99", "1x99", "1 1 0 0 ".repeat(12).trim(), "0x99"), firing: page },
    { at: "7m", series: series("1x99", "1x99", "1x20 0x20", "0x99"), firing: [] },
  ];
  return checkAlerts(cases, "DrumlineShardsUnavailable");
});

test("a fault raises a ticket even if its symptom keeps pausing, and the ticket ends with the fault", { skip }, () => {
  const faults = [
    ["RoomShort", "drumline_master_room_short"],
    ["DisksNearlyFull", "drumline_master_disks_nearly_full"],
    ["ShardsNotSpread", "drumline_master_shards_not_spread"],
    ["ShardsBelowStrength", "drumline_master_shards_unhealthy"],
    ["ShardsLarge", "drumline_master_shards_large"],
    ["ShardsOversized", "drumline_master_shards_oversized"],
    ["HostAway", "drumline_master_hosts_away"],
    ["MasterDown", "drumline_master_masters_away"],
    ["ReplicasFaulty", "drumline_replicas_faulty"],
    ["HeapNearlyFull", "drumline_heap_live_ratio"],
    ["NothingIsRepaired", "drumline_master_leading"],
  ] as const;
  const all = (values: string) => ({
    ...Object.fromEntries(faults.map(([, metric]) => [metric, values])),
    drumline_master_planning: "0x400",
  });
  // In every four minutes a process is down for two, is well for one, and has the symptom for one.
  const loop = "stale _x7 0x3 1x3 ".repeat(18);
  const cases = [
    { at: "72m", series: all(loop.trim()), firing: faults.map(([name]) => ticket(`Drumline${name}`)) },
    { at: "78m", series: all(`${loop}0x30`), firing: [] },
    { at: "11m", series: all("1x8 0x40"), firing: [] },
  ];
  return checkAlerts(cases, `Drumline(${faults.map(([name]) => name).join("|")})`);
});

test("a master that keeps crashing, a stalled replica and a flapping connection to NATS raise tickets", {
  skip,
}, () => {
  const flapping = "0 0 1 ".repeat(20).trim();
  const series = {
    'up{job="j",instance="m"}': flapping,
    'drumline_master_term{job="j",instance="m"}': "stale _ 3 ".repeat(20).trim(),
    drumline_replicas_stalled: flapping,
    drumline_master_bus_connected: flapping,
    drumline_bus_connected: flapping,
  };
  const firing = [
    ticket("DrumlineMasterDown", 'job="j"', 'instance="m"'),
    ...["ReplicaStalled", "MasterWithoutNats", "HostWithoutNats"].map((name) => ticket(`Drumline${name}`)),
  ];
  return checkAlerts([{ at: "12m", series, firing }], "Drumline(MasterDown|ReplicaStalled|.*WithoutNats)");
});

const page = (name: string): string => `{alertname="${name}",severity="page"}`;

test("hosts that keep failing alert immediately, also across a change of the leading master", { skip }, () => {
  const metrics = ["hosts_failing", "hosts_bad_targets", "hosts_failing_alike", "shards_crashing_hosts"];
  const all = (values: string) => Object.fromEntries(metrics.map((name) => [`drumline_master_${name}`, values]));
  const tickets = [ticket("DrumlineHostFailing"), ticket("DrumlineCopiesFailing")];
  const firing = [...tickets, page("DrumlineHostsFailingAlike"), page("DrumlineShardCrashesHosts")];
  const cases = [
    { at: "1m", series: all("0 1x8"), firing },
    { at: "5m", series: all("1x8 0x30"), firing },
    { at: "8m", series: all("1x8 0x30"), firing: [] },
  ];
  return checkAlerts(cases, "Drumline(HostFailing|CopiesFailing|HostsFailingAlike|ShardCrashesHosts)");
});

test("repaired damage raises a ticket, persistent damage raises a page, and a check that does not run is noticed", {
  skip,
}, () => {
  const [found, unchecked] = [ticket("DrumlineDamageFound"), ticket("DrumlineDataNotChecked")];
  const checked = (atSeconds: number, intervalSeconds: number) => ({
    drumline_data_check_completed_timestamp_seconds: `${atSeconds}x400`,
    drumline_data_check_interval_seconds: `${intervalSeconds}x400`,
  });
  const cases = [
    { at: "20m", series: { drumline_replicas_damaged: "0 1 0x90" }, firing: [found] },
    { at: "20m", series: { drumline_snapshots_damaged_total: "0 0 1x90" }, firing: [found] },
    { at: "20m", series: { drumline_replicas_damaged: "1x90" }, firing: [found, page("DrumlineReplicaDamaged")] },
    { at: "40m", series: { drumline_data_check_failures_total: "0x40 1x40 2x40 3x40" }, firing: [unchecked] },
    { at: "90m", series: checked(1, 600), firing: [unchecked] },
    { at: "90m", series: checked(600, 1_200), firing: [] },
    { at: "90m", series: checked(1, 0), firing: [] },
  ];
  return checkAlerts(cases, "Drumline(DamageFound|ReplicaDamaged|DataNotChecked)");
});

test("a refused token file raises a ticket", { skip }, () => {
  const series = { 'drumline_access_files_refused{files="tokens"}': "1x20" };
  const firing = [ticket("DrumlineAccessFilesRefused", 'files="tokens"')];
  return checkAlerts([{ at: "3m", series, firing }], "DrumlineAccessFilesRefused");
});

test("no rule and no panel selects a job by its name", () => {
  for (const name of ["alerts.yml", "grafana.json"]) assert.doesNotMatch(read(`deploy/monitoring/${name}`), /job[=!]/);
});

test("every aggregation of the rules and the dashboard keeps deployments apart", () => {
  for (const name of ["alerts.yml", "grafana.json"]) {
    const text = read(`deploy/monitoring/${name}`).replace(/^ *#.*|on \(\) absent/gm, "");
    assert.deepEqual(text.match(/\b(sum|min|max|avg|count|by|on) ?\((?!namespace, deployment).*/g), null, name);
  }
});

test("a broken or vanished deployment raises its alerts beside a healthy one", { skip }, () => {
  const backup = (word: string): string => `master_backup_${word}_timestamp_seconds`;
  const healthy = {
    ...{ master_leading: "1x99", master_bus_connected: "1x99", replicas_leaderless: "0x99" },
    ...{ [backup("due")]: "86400x99", [backup("complete")]: "300x99", [backup("failed")]: "0x99" },
  };
  const faults: [Record<string, string>, ...string[]][] = [
    [{}],
    [{ master_leading: "0x99", replicas_leaderless: "8x99" }, "NoMasterLeads", "ShardsUnavailable"],
    [Object.fromEntries(Object.keys(healthy).map((name) => [name, "1 stale"])), "NoMasterLeads"],
    [{ [backup("complete")]: "100x99", [backup("failed")]: "200x99" }, "BackupFailed"],
    [{ [backup("due")]: "1x99" }, "BackupOverdue"],
    [{ [backup("due")]: "0x99", [backup("complete")]: "-800000x99", [backup("failed")]: "-900000x99" }, "NoBackups"],
  ];
  const seriesOf = (labels: string, values: Record<string, string>) =>
    Object.fromEntries(Object.entries(values).map(([name, value]) => [`drumline_${name}{${labels}}`, value]));
  const cases = ["namespace", "deployment"].flatMap((label) =>
    faults.map(([fault, ...names]) => ({
      at: "8h",
      series: { ...seriesOf(`${label}="live"`, { ...healthy, ...fault }), ...seriesOf(`${label}="staging"`, healthy) },
      firing: names.map(
        (name) =>
          `{alertname="Drumline${name}",severity="${name.includes("Backup") ? "ticket" : "page"}",${label}="live"}`,
      ),
    })),
  );
  return checkAlerts(cases, "Drumline(NoMasterLeads|ShardsUnavailable|.*Backup.*)", "5m");
});

test("the only deployment raises one page when it vanishes, and not when it gets a label", { skip }, () => {
  const [plain, labelled] = ["drumline_master_leading", 'drumline_master_leading{deployment="live"}'];
  const page = (labels = ""): string[] => [`{alertname="DrumlineNoMasterLeads",severity="page"${labels}}`];
  const cases = [
    { at: "5m", series: {}, firing: page() },
    { at: "5m", series: { [plain]: "1 stale" }, firing: page() },
    { at: "5m", series: { [labelled]: "1 stale" }, firing: page(',deployment="live"') },
    { at: "5m", series: { [plain]: "1 stale", [labelled]: "_ 1x30" }, firing: [] },
  ];
  return checkAlerts(cases, "DrumlineNoMasterLeads");
});

test("an archiver that is stopped, stuck or keeps crashing raises a ticket, and a restart does not", { skip }, () => {
  const age = (deployment: string, instance: string): string =>
    `drumline_archive_mark_age_seconds{keyspace="main",deployment="${deployment}",instance="${instance}"}`;
  const firing = [ticket("DrumlineArchiveStale", 'keyspace="main",deployment="live"')];
  const cases = [
    ...["1 stale", "1+60x20", "Inf ".repeat(20), "900 stale ".repeat(10)].map((values) => ({
      series: { [age("live", "a")]: values.trim(), [age("staging", "b")]: "1x20" },
      firing,
    })),
    { series: { [age("live", "a")]: "1 stale", [age("live", "b")]: "_x3 1x20" }, firing: [] },
    // The daily listing takes some minutes.
    { series: { [age("live", "a")]: "1x4 1+60x7" }, firing: [] },
    { series: {}, firing: [] },
  ];
  return checkAlerts(
    cases.map((one) => ({ ...one, at: "12m" })),
    "DrumlineArchiveStale",
    "1m",
  );
});

test("persistent rejections by a host or its clients raise a ticket, and a burst or a busy host does not", {
  skip,
}, () => {
  const series = (overloaded: string, byHost: string, byClients: string) => ({
    drumline_overloaded: overloaded,
    drumline_overload_rejections_total: byHost,
    drumline_overload_client_rejections_total: byClients,
  });
  const firing = [ticket("DrumlineHostOverloaded")];
  const cases = [
    { at: "7m", series: series("1x20 0 1x20", "0+50x40", "0x40"), firing },
    { at: "7m", series: series("1x40", "0x40", "0+50x40"), firing },
    { at: "7m", series: series("1x4 0x36", "0+50x4 200x36", "0x40"), firing: [] },
    { at: "7m", series: series("1x40", "0x40", "0x40"), firing: [] },
  ];
  return checkAlerts(cases, "DrumlineHostOverloaded");
});

test("an import that holds timers back for an hour raises a ticket", { skip }, () => {
  const cases = [
    { at: "65m", series: { drumline_objects_held: "86x70" }, firing: [ticket("DrumlineImportUnfinished")] },
    { at: "65m", series: { drumline_objects_held: "86x40 0x30" }, firing: [] },
  ];
  return checkAlerts(cases, "DrumlineImportUnfinished", "1m");
});
