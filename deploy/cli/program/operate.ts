/** The commands of admin/. Those that need a host's code are declared here, and load their work only when they run. */
import * as changes from "../admin/changes.js";
import { addMaster, removeMaster, replaceMaster, showMasters } from "../admin/master-admin.js";
import { scrubShards } from "../admin/scrub.js";
import { createShard, exportShard, listShards, showShard } from "../admin/shard.js";
import { showHosts, showOperation, showOperations, showStatus, waitForOperation } from "../admin/show.js";
import { splitShard } from "../admin/split.js";
import {
  DATA_IMPORT,
  DATA_PLACE,
  DATA_RECONFIGURE,
  DATA_SHRINK,
  KV_CAS,
  KV_GET,
  KV_LIST,
  KV_PUT,
  MASTER_RECOVER,
  RECOVER,
} from "../flags/admin.js";
import { command, group } from "../flags/command.js";
import { API } from "../flags/common.js";
import { text, withDefault } from "../flags/flag.js";
import { DIRECT, LOCAL, onlyWith, warning } from "../flags/rules.js";
import { createBackup } from "./backup.js";

const loadKv = () => import("../admin/kv.js");
const loadData = () => import("../admin/data.js");

export const MASTER_COMMANDS = [
  addMaster,
  removeMaster,
  replaceMaster,
  showMasters,
  { ...createBackup, usage: "backup" },
  command("recover", {
    help: "recover after a permanent loss of most masters; pass --data and --ports of the surviving master",
    flags: MASTER_RECOVER,
    rules: { master: warning(onlyWith("confirm")) },
    run: async (call, flags, { parent }) =>
      (await import("../admin/master-recover.js")).recoverMasters(call, flags, parent?.opts() ?? {}),
  }),
];

export const status = command("status", {
  help: "show the health of masters, hosts and shards, and anything that blocks a repair",
  run: ({ output, admin }) => showStatus(output, admin),
});

export const host = group("host", "list, drain and remove hosts", [
  showHosts,
  changes.drainHosts,
  changes.undrainHosts,
  changes.startHostMaintenance,
  changes.removeHosts,
  changes.acknowledgeHostLoss,
]);

export const op = group("op", "list, follow and cancel operations, such as repairs and moves", [
  showOperations,
  showOperation,
  command("wait <operation>", {
    help: "wait for an operation to finish; exit with 1 unless it succeeded",
    run: ({ output, admin }, id) => waitForOperation(output, admin, id),
  }),
  changes.cancelOperation,
]);

export const scheduler = group("scheduler", "pause and resume all changes by the masters", [
  changes.pauseScheduler,
  changes.resumeScheduler,
  changes.showOrChangeSchedulerLimits,
]);

export const recover = command("recover [shard...]", {
  help: "recover shards after a permanent loss of quorum, each from one survivor (default: all such shards)",
  flags: RECOVER,
  run: async (call, words, flags) => (await import("../admin/recover.js")).recoverShards(call, words, flags),
});

export const shard = group("shard", "create, inspect, change and delete shards", [
  createShard,
  listShards,
  showShard,
  exportShard,
  changes.changeShard,
  changes.showOrChangeShardDefaults,
  changes.moveReplica,
  splitShard,
  changes.moveLeader,
  changes.adoptShard,
  changes.deleteShard,
  changes.holdShard,
  scrubShards,
  changes.releaseShardHold,
]);

export const kv = group("kv", "read and write keys in a shard that runs the kv app", [
  command("get <shard> <key>", {
    help: "read a key (linearizable)",
    flags: KV_GET,
    rules: DIRECT,
    run: async (call, shard, key, flags) => (await loadKv()).getKv(call, shard, key, flags),
  }),
  command("list <shard> [prefix]", {
    help: "list keys and values in order, one per line",
    flags: KV_LIST,
    rules: DIRECT,
    run: async (call, shard, prefix, flags) => (await loadKv()).listKv(call, shard, prefix ?? "", flags),
  }),
  command("delete <shard> <key>", {
    help: "delete a key",
    flags: { api: API },
    rules: DIRECT,
    run: async (call, shard, key, flags) => (await loadKv()).writeKv(call, { verb: "delete", shard, key, ...flags }),
  }),
  kvWrite("put", "set a key", KV_PUT),
  kvWrite("append", "append to the value of a key", KV_PUT),
  kvWrite("cas", "set a key if it has the expected value", KV_CAS),
]);

function kvWrite(verb: "put" | "append" | "cas", help: string, table: typeof KV_PUT) {
  return command(`${verb} <shard> <key> [value]`, {
    help,
    flags: table,
    rules: DIRECT,
    run: async (call, ...[shard, key, value, flags]) =>
      (await loadKv()).writeKv(call, { verb, shard, key, value, ...flags }),
  });
}

export const data = group("data", "inspect and repair the data directories of stopped hosts", [
  command("inspect", {
    help: "show the contents of a directory, even a damaged one; changes nothing",
    flags: DATA_PLACE,
    rules: LOCAL,
    run: async ({ output }, flags) => (await loadData()).runInspect(output, flags),
  }),
  command("shrink", {
    help: "after a loss of quorum, make this host's replica the only member of its shard",
    flags: DATA_SHRINK,
    rules: LOCAL,
    run: async ({ output }, flags) => (await loadData()).runShrink(output, flags),
  }),
  command("reconfigure", {
    help: "change the members and addresses of a shard that has no masters; run this on each surviving host",
    flags: DATA_RECONFIGURE,
    rules: LOCAL,
    run: async ({ output }, flags) => (await loadData()).runReconfigure(output, flags),
  }),
  command("import", {
    help: "create a replica from an exported snapshot, as one of a new set of members",
    flags: DATA_IMPORT,
    rules: LOCAL,
    run: async ({ output }, flags) => (await loadData()).runImport(output, flags),
  }),
  command("checkdisk <dir>", {
    help: "measure a disk's fsync latency and reliability",
    flags: { for: withDefault("4s", text("<duration>", "duration of the measurement")) },
    rules: LOCAL,
    run: async ({ output }, dir, flags) => (await loadData()).runCheckDisk(output, dir, flags.for),
  }),
]);
