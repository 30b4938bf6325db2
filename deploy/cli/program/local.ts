/** The commands that set up or run processes on this machine. Their work is loaded only when they run. */
import { describeMismatch, invalidArgument } from "../../../shared/input/arguments.js";
import { parseDuration } from "../../../shared/text/duration.js";
import type { Option } from "../common/commander.js";
import { readMasterRaftAddresses } from "../common/masters.js";
import { command, group } from "../flags/command.js";
import { CHANGE_LOG } from "../flags/common.js";
import { type Flag, list, parsed, text, toggle, withDefault } from "../flags/flag.js";
import { BROKER, DEV, DOWN_AFTER, FOUND_OR_GROW, INIT } from "../flags/local.js";
import { DIRECTORY, LOCAL, PROCESS, SETUP, UNUSED } from "../flags/rules.js";
import { MASTER_COMMANDS } from "./operate.js";

export const serve = command("serve [module]", {
  help: "run a module of objects with its master and host, and keep all data in one directory",
  flags: {
    shards: text("<number>", "initial number of shards in the keyspace main, or auto to let it grow (default 12)"),
    storage: text("<kind>", "where objects are stored: disk or memory (default); fixed at the first start"),
    changeLog: CHANGE_LOG,
  },
  settings: "serve",
  rules: PROCESS,
  run: async ({ output, configPath }, module, flags) =>
    (await import("../serve/run-serve.js")).runServe(output, module, flags, configPath),
});

export const certificates = command("certificates <dir> [machines...]", {
  help: "create or renew certificates for machines (a, or a=a.example,10.0.0.1) and clients; needs openssl",
  flags: {
    client: {
      ...list("<name=role>", "client certificate to create (repeatable; default: admin=admin and client=data)"),
      configure: (option: Option) => option.argParser((value, before: string[] = []) => [...before, value]),
    },
  },
  run: async ({ output }, dir, machines, flags) =>
    (await import("../setup/certificates.js")).runCertificates(output, dir, machines, flags),
});

export const cluster = group("cluster", "set up and check a deployment that runs `serve` on several machines", [
  foundOrGrow("found", "create a new deployment in an empty data directory on its first machine"),
  foundOrGrow("grow", "convert a stopped single-process deployment into the first machine of a cluster"),
  command("status", {
    help: "check that the cluster can survive the loss of any one machine; if not, show why and exit with 1",
    flags: { wait: toggle("wait until the check passes, and show the progress") },
    async run({ output, admin, configPath }, { wait }, status) {
      const { showCluster } = await import("../serve/cluster/status.js");
      const isOfFile = status.optsWithGlobals()["master"] === undefined;
      return await showCluster(output, { admin, listed: isOfFile ? readMasterRaftAddresses(configPath) : [], wait });
    },
  }),
]);

function foundOrGrow(kind: "found" | "grow", help: string) {
  return command(kind, {
    help: `${help}, and write drumline.yaml`,
    flags: FOUND_OR_GROW,
    rules: SETUP,
    async run({ output, configPath }, flags) {
      const { foundOrGrowCluster } = await import("../serve/cluster/found-and-grow.js");
      const isAttended = process.stdin.isTTY && process.stderr.isTTY && !output.json;
      await foundOrGrowCluster(output, kind, flags, { configPath, confirm: isAttended ? confirm : undefined });
    },
  });
}

async function confirm(question: string): Promise<boolean> {
  const { ask } = await import("../common/ask.js");
  return /^y(es)?$/i.test(await ask(question, "nothing"));
}

export const demo = command("demo", {
  help: "run a local cluster, and watch it recover from a crashed host and a hung host",
  flags: {
    hosts: withDefault("5", upTo(64, "NodeHosts")),
    shards: withDefault("16", upTo(1_000, "shards")),
    voters: withDefault("3", upTo(7, "voters per shard")),
    once: toggle("exit after the final data check"),
    downAfter: withDefault("5s", DOWN_AFTER),
    keep: text("<dir>", "keep data and logs in this directory", DIRECTORY),
  },
  rules: LOCAL,
  async run({ output }, { downAfter, ...options }) {
    const downAfterMs = parseDuration(downAfter);
    if (downAfterMs === undefined) throw invalidArgument(`down-after is ${downAfter}, expected a duration such as 5s`);
    return (await import("../demo/demo.js")).runDemo({ ...options, json: output.json, downAfterMs });
  },
});

function upTo(max: number, help: string): Flag<number | undefined> {
  const parse = (name: string, word: string): number => {
    const value = Number(word);
    if (/^\d+$/.test(word) && value >= 1 && value <= max) return value;
    throw invalidArgument(describeMismatch(name, word, `1 to ${max}`));
  };
  return parsed(parse, "<number>", help);
}

export const dev = command("dev <file>", {
  help: "run a module of objects on this machine, and restart it when it changes",
  flags: DEV,
  rules: LOCAL,
  run: async ({ output }, file, flags) => (await import("../dev/dev.js")).runDev(output, file, flags),
});

export const broker = command("broker", {
  help: "run an embedded message broker, for development only",
  flags: BROKER,
  rules: LOCAL,
  run: async ({ output }, flags) => (await import("../process/run-broker.js")).runBroker(output, flags),
});

export const init = command("init", {
  help: "create a deployment: write its id and its masters to drumline.yaml",
  flags: INIT,
  rules: { master: UNUSED, timeout: UNUSED },
  run: async ({ output, configPath }, flags) => (await import("../setup/init.js")).runInit(output, flags, configPath),
});

export const master = command("master", {
  help: "run a master, or manage the masters with a subcommand",
  flags: { assumeNew: toggle("at the first start, assume that masters that do not answer have never run") },
  settings: "master",
  rules: PROCESS,
  commands: MASTER_COMMANDS,
  run: async ({ output, configPath }, flags) =>
    (await import("../process/run-master.js")).runMaster(output, flags, configPath),
});

export const nodehost = command("nodehost", {
  help: "run a NodeHost",
  settings: "nodehost",
  rules: PROCESS,
  run: async ({ output, configPath }, flags) =>
    (await import("../process/run-nodehost.js")).runNodeHost(output, flags, configPath),
});

export const config = group("config", "show the configuration", [
  command("print [kind]", {
    help: "print the settings of a nodehost (default) or master, and where each comes from",
    settings: "nodehost",
    rules: PROCESS,
    run: async ({ output, configPath }, kind, flags) =>
      (await import("../setup/config-print.js")).runConfigPrint(output, kind ?? "nodehost", flags, configPath),
  }),
]);
