/**
 * Defines the commands of `drumline` and their options. The files that implement the commands are loaded only when
 * needed, so that every command starts quickly.
 */

import type { Access } from "../../../shared/access/index.js";
import { MasterClient } from "../../../shared/client/index.js";
import { isOpError, OpError } from "../../../shared/errors.js";
import { parseDuration } from "../../../shared/text/duration.js";
import { withWaitFlags } from "../admin/creation-wait.js";
import type {
  CheckDiskFlags,
  DataDirectoryFlags,
  ImportSnapshotFlags,
  ReconfigureShardFlags,
  ShrinkMembershipFlags,
} from "../admin/data.js";
import type { KvCall, KvFlags, KvListFlags } from "../admin/kv.js";
import { withLimitFlags } from "../admin/limit-flags.js";
import {
  createShard,
  exportShard,
  listShards,
  type ShardCreateFlags,
  type ShardExportFlags,
  type ShardListFlags,
  showShard,
} from "../admin/shard.js";
import { withMemberFlags } from "../admin/shard-defaults.js";
import { loadCliAccess } from "../common/access.js";
import type { CliAction, CliActionWrapper, CliContext } from "../common/call.js";
import { Command, Option } from "../common/commander.js";
import { EXIT_CODES, failureReportOf, parseInvocation } from "../common/failure.js";
import { enableHostNames } from "../common/host-names.js";
import { resolveMasterApiAddresses } from "../common/masters.js";
import { Output } from "../common/output.js";
import type { Flags, SettingsOptionAdder } from "../common/settings.js";
import { programVersion } from "../common/version.js";
import type { DevFlags } from "../dev/dev.js";
import type { InitFlags } from "../local/init.js";
import type { BrokerFlags } from "../process/run-broker.js";
import { addClusterVerbs } from "./cluster.js";
import { buildCompletionScript } from "./completion.js";
import { addKeyspaceVerbs } from "./keyspace.js";
import { addMasterVerbs } from "./master.js";
import { addOperatorCommands, addShardChangeCommands } from "./operate.js";
import { installOptionChecks } from "./option-rules.js";
import { addServeVerbs } from "./serve.js";

interface GlobalFlags {
  readonly json?: boolean;
  readonly config?: string;
  readonly master?: string;
  readonly tlsDir?: string;
  readonly timeout: string;
}

export async function runCli(args: readonly string[]): Promise<number> {
  const state = { code: EXIT_CODES.ok as number };
  const program = buildProgram(
    (code) => {
      state.code = code;
    },
    await settingsFor(args),
  );
  try {
    await program.parseAsync(args, { from: "user" });
    return state.code;
  } catch (error) {
    const report = failureReportOf(error, parseInvocation(program, args));
    if (report === undefined) throw error;
    process.stderr.write(report.text);
    return report.exitCode;
  }
}

/**
 * Commands with an option for each setting. Only these commands import the table of settings, because loading the
 * table's validation library takes a fifth of the start time.
 */
const WITH_SETTINGS: ReadonlySet<string> = new Set(["master", "nodehost", "serve", "config", "completion"]);

async function settingsFor(args: readonly string[]): Promise<SettingsOptionAdder> {
  if (!args.some((word) => WITH_SETTINGS.has(word))) return (command) => command;
  const { addSettings } = await import("../common/settings.js");
  return addSettings;
}

type Done = (code: number) => void;

/** Builds all commands with their options. `done` receives the exit code. */
export function buildProgram(done: Done, addSettings: SettingsOptionAdder): Command {
  const program = new Command("drumline")
    .description("Multi-group Raft for Node.js, with automatic replica placement and repair")
    .version(programVersion(), "--version", "print the version")
    .option("--json", "print results on stdout and errors on stderr as JSON lines")
    .addOption(
      new Option("--config <file>", "configuration file (default: drumline.yaml, if it exists)").env("DRUMLINE_CONFIG"),
    )
    .addOption(
      new Option(
        "--master <host:port>",
        "API addresses of the masters, separated by commas, or the data directory of serve or open()",
      ).env("DRUMLINE_MASTER"),
    )
    .option("--tls-dir <dir>", "certificate directory (the tlsDir setting)")
    .addOption(new Option("--timeout <duration>", "timeout of each call").default("10s"))
    .showSuggestionAfterError(true)
    .configureHelp({ showGlobalOptions: true })
    .exitOverride()
    // Suppress Commander's error output, because failure.ts writes all errors in one format.
    .configureOutput({ writeErr: () => {} });
  const run = (action: CliAction) => async () => done((await perform(program, action)) ?? EXIT_CODES.ok);
  addServeVerbs(program, run, addSettings);
  addClusterVerbs(program, run);
  addRunVerbs(program, run, addSettings);
  addOperatorCommands(program, run);
  addConfigVerbs(program, run, addSettings);
  addShardVerbs(program, run);
  addKeyspaceVerbs(program, run);
  addKvVerbs(program, run);
  addDataVerbs(program, run);
  program
    .command("completion")
    .description("print a bash completion script: source <(drumline completion)")
    .action(() => run(({ output }) => output.line(buildCompletionScript(program)))());
  program.hook("preAction", passTlsDir);
  installOptionChecks(program, (text) => new Output(false).note(text));
  return program;
}

/**
 * Passes the global --tls-dir on to the subcommand. The root command consumes this flag at any position, so a
 * subcommand that defines the same option would never see it. The value is therefore copied to that subcommand. Other
 * commands get the value through DRUMLINE_TLS_DIR.
 */
function passTlsDir(program: Command, command: Command): void {
  const { tlsDir } = program.opts<GlobalFlags>();
  if (tlsDir === undefined) return;
  if (tlsDir.trim() === "") throw new OpError("DL_ERR_INVALID_ARGUMENT", "--tls-dir is empty, expected a directory");
  const commands = [command, command.parent].flatMap((one) => (one === null || one === program ? [] : [one]));
  const owners = commands.filter(({ options }) => options.some(({ long }) => long === "--tls-dir"));
  for (const owner of owners) owner.setOptionValue("tlsDir", tlsDir);
  if (!owners.includes(command)) process.env["DRUMLINE_TLS_DIR"] = tlsDir;
}

async function perform(program: Command, action: CliAction): Promise<number | undefined> {
  const flags = program.opts<GlobalFlags>();
  const timeoutMs = parseDuration(flags.timeout);
  if (timeoutMs === undefined || timeoutMs <= 0) {
    throw new OpError(
      "DL_ERR_INVALID_ARGUMENT",
      `timeout is ${JSON.stringify(flags.timeout)}, expected a duration such as 10s`,
    );
  }
  const { config: configPath } = flags;
  const output = new Output(flags.json === true);
  let admin: MasterClient | undefined;
  let access: Access | undefined;
  const call: CliContext = {
    output,
    configPath,
    timeoutMs,
    get access() {
      access ??= loadCliAccess(configPath, (text) => output.note(`warning: ${text}`));
      return access;
    },
    get admin() {
      if (admin !== undefined) return admin;
      const addresses = resolveMasterApiAddresses(flags.master, configPath, (text) => output.note(text));
      admin = new MasterClient(addresses, call.access, { timeoutMs });
      // With --json, keep the host ids, because programs need them.
      if (!output.json) enableHostNames(output, admin);
      return admin;
    },
    disconnect() {
      admin?.close();
      [admin, access] = [undefined, undefined];
    },
  };
  try {
    const result = await action(call);
    return typeof result === "number" ? result : undefined;
  } catch (error) {
    // Replace host ids by names only in errors from servers, which are recognized by their `cause`. Other errors keep
    // their ids. For example, if an argument matches several hosts, the user needs the ids to tell them apart.
    if (isOpError(error) && error.cause !== undefined) {
      await output.learnNames(error.message);
      error.message = output.named(error.message);
    }
    throw error;
  } finally {
    admin?.close();
  }
}

function addRunVerbs(program: Command, run: CliActionWrapper, addSettings: SettingsOptionAdder): void {
  program
    .command("demo")
    .description("run a local cluster, and watch it recover from a crashed host and a hung host")
    .option("--hosts <number>", "NodeHosts", "5")
    .option("--shards <number>", "shards", "16")
    .option("--voters <number>", "voters per shard", "3")
    .option("--once", "exit after the final data check")
    .option("--down-after <duration>", "how long a host may be unresponsive before its replicas are replaced", "5s")
    .option("--keep <dir>", "keep data and logs in this directory")
    .action((flags: DemoFlags) => run(({ output }) => demo(output, flags))());
  program
    .command("dev <file>")
    .description("run a module of objects on this machine, and restart it when it changes")
    .option("--data <dir>", "keep the objects in this directory (default: delete them on exit)")
    .option("--ports <port>", "first of the 34 ports to use; 0 = any free ports; default: 7800, if they are free")
    .option("--objects-hosts <names>", "additional host names to accept in HTTP calls, such as a proxy's")
    .option("--objects-origins <origins>", "browser origins that may call objects, such as http://localhost:5173")
    .action((file: string, flags: DevFlags) =>
      run(async ({ output }) => {
        const { runDev } = await import("../dev/dev.js");
        return await runDev(output, file, flags);
      })(),
    );
  program
    .command("broker")
    .description("run an embedded message broker, for development only")
    .option("--host <host>", "address to bind", "127.0.0.1")
    .option("--port <port>", "port to listen on; 0 = any free port", "4222")
    .option("--insecure [value]", "allow a host beyond loopback, although the broker has no certificates")
    .action((flags: BrokerFlags) =>
      run(async ({ output }) => {
        const { runBroker } = await import("../process/run-broker.js");
        return await runBroker(output, flags);
      })(),
    );
  program
    .command("init")
    .description("create a deployment: write its id and its masters to drumline.yaml")
    .requiredOption("--masters <list>", "Raft port or host:port of each master, separated by commas")
    .option("--nats <list>", "NATS servers, separated by commas", "nats://127.0.0.1:4222")
    .option("--down-after <duration>", "how long a host may be unresponsive before its replicas are replaced")
    .action((flags: InitFlags) =>
      run(async ({ output, configPath }) => {
        const { runInit } = await import("../local/init.js");
        runInit(output, flags, configPath);
      })(),
    );
  const master = program.command("master").description("run a master, or manage the masters with a subcommand");
  master.option("--assume-new", "at the first start, assume that masters that do not answer have never run");
  addSettings(master, "master").action((flags: Flags) =>
    run(async ({ output, configPath }) => {
      const { runMaster } = await import("../process/run-master.js");
      return await runMaster(output, flags, configPath);
    })(),
  );
  addMasterVerbs(master, run);
  addSettings(program.command("nodehost").description("run a NodeHost"), "nodehost").action((flags: Flags) =>
    run(async ({ output, configPath }) => {
      const { runNodeHost } = await import("../process/run-nodehost.js");
      return await runNodeHost(output, flags, configPath);
    })(),
  );
}

function addConfigVerbs(program: Command, run: CliActionWrapper, addSettings: SettingsOptionAdder): void {
  const print = program
    .command("config")
    .description("show the configuration")
    .command("print [kind]")
    .description("print the settings of a nodehost (default) or master, and where each comes from");
  addSettings(print, "nodehost").action((kind: string | undefined, flags: Flags) =>
    run(async ({ output, configPath }) => {
      const { runConfigPrint } = await import("../local/config-print.js");
      await runConfigPrint(output, kind ?? "nodehost", flags, configPath);
    })(),
  );
}

interface DemoFlags {
  readonly hosts: string;
  readonly shards: string;
  readonly voters: string;
  readonly once?: boolean;
  readonly downAfter: string;
  readonly keep?: string;
}

async function demo(output: Output, flags: DemoFlags): Promise<number> {
  const downAfterMs = parseDuration(flags.downAfter);
  if (downAfterMs === undefined) {
    throw new OpError("DL_ERR_INVALID_ARGUMENT", `down-after is ${flags.downAfter}, expected a duration such as 5s`);
  }
  const options = {
    hosts: numberFlag("hosts", flags.hosts, 64),
    shards: numberFlag("shards", flags.shards, 1_000),
    voters: numberFlag("voters", flags.voters, 7),
    once: flags.once === true,
    json: output.json,
    downAfterMs,
    keep: flags.keep,
  };
  const { runDemo } = await import("../demo/demo.js");
  return await runDemo(options);
}

function numberFlag(name: string, text: string, max: number): number {
  const value = Number(text);
  if (/^\d+$/.test(text) && value >= 1 && value <= max) return value;
  throw new OpError("DL_ERR_INVALID_ARGUMENT", `${name} is ${JSON.stringify(text)}, expected 1 to ${max}`);
}

function addShardVerbs(program: Command, run: CliActionWrapper): void {
  const shard = program.command("shard").description("create, inspect, change and delete shards");
  withWaitFlags(withLimitFlags(withMemberFlags(shard.command("create"))), "the shards accept calls")
    .description("create shards; the masters choose the hosts")
    .requiredOption("--app <name>", "app that the shards run, such as kv")
    .option("--count <number>", "number of shards, at most 1,000", "1")
    .option("--name <name>", "shard name; with --count, the shards are named name-1, name-2, …")
    .option("--key <key>", "idempotency key: repeating the command with the same key returns the same shards")
    .option("--dry-run", "only show the hosts that would be chosen")
    .action((flags: ShardCreateFlags) => run((call) => createShard(call, flags))());
  shard
    .command("list")
    .description("list all shards with their states and problems")
    .option("--unhealthy", "show only shards with a problem")
    .option("--host <id>", "show only shards with a replica on this host")
    .option("--sort <by>", "sort by writes, reads or size, highest first, and show those figures")
    .action((flags: ShardListFlags) => run(({ output, admin }) => listShards(output, admin, flags))());
  shard
    .command("show <shard>")
    .description("show one shard: members, problems, current operation, and what blocks it")
    .action((id: string) => run(({ output, admin }) => showShard(output, admin, id))());
  shard
    .command("export <shard>")
    .description("export a shard's snapshot to a new directory on one of the shard's hosts")
    .requiredOption("--to <dir>", "absolute path of the new directory")
    .option("--api <host:port>", "address of the host to ask, instead of the masters")
    .option("--stale", "export what the replica has, even without a quorum; acknowledged writes may be missing")
    .action((id: string, flags: ShardExportFlags) => run((call) => exportShard(call, id, flags))());
  addShardChangeCommands(shard, run);
}

function addDataVerbs(program: Command, run: CliActionWrapper): void {
  const data = program.command("data").description("inspect and repair the data directories of stopped hosts");
  const place = (command: Command): Command =>
    command
      .requiredOption("--data <dir>", "data directory of the host")
      .option("--wal-dir <dir>", "directory of the log, if it is separate");
  place(
    data.command("inspect").description("show the contents of a directory, even a damaged one; changes nothing"),
  ).action((flags: DataDirectoryFlags) =>
    run(async ({ output }) => {
      const { runInspect } = await import("../admin/data.js");
      return await runInspect(output, flags);
    })(),
  );
  place(data.command("shrink"))
    .description("after a loss of quorum, make this host's replica the only member of its shard")
    .requiredOption("--shard <id>", "shard id")
    .option("--replica <id>", "replica id, if this host has several replicas of the shard")
    .option("--target <host>", "new address of the replica")
    .option("--dry-run", "only show the effect (the default without --yes)")
    .option("--yes", "confirm the change")
    .action((flags: ShrinkMembershipFlags) =>
      run(async ({ output }) => {
        const { runShrink } = await import("../admin/data.js");
        return await runShrink(output, flags);
      })(),
    );
  place(data.command("reconfigure"))
    .description("change the members and addresses of a shard that has no masters; run this on each surviving host")
    .requiredOption("--shard <id>", "shard id")
    .option("--survivors <list>", "tokens of all survivors; omit this and --members to print this host's token")
    .option("--members <list>", "the new voters: 1=host:port,2=host:port; the same on each host")
    .option("--force", "continue even if the survivors are not a quorum")
    .option("--dry-run", "only show the effect (the default without --yes)")
    .option("--yes", "confirm the change")
    .action((flags: ReconfigureShardFlags) =>
      run(async ({ output }) => {
        const { runReconfigure } = await import("../admin/data.js");
        return await runReconfigure(output, flags);
      })(),
    );
  place(data.command("import"))
    .description("create a replica from an exported snapshot, as one of a new set of members")
    .requiredOption("--from <dir>", "directory of the export")
    .requiredOption("--replica <id>", "id of the new replica on this host; it must never have been used")
    .requiredOption("--members <list>", "the new voters: 11=host:port,12=host:port; the same on each host")
    .option("--lineage <number>", "minimum lineage (recovery counter), if the shard was recovered after the export")
    .option("--replace", "first delete the shard's existing data on this host")
    .option("--dry-run", "only show the effect (the default without --yes)")
    .option("--yes", "confirm the change")
    .action((flags: ImportSnapshotFlags) =>
      run(async ({ output }) => {
        const { runImport } = await import("../admin/data.js");
        return await runImport(output, flags);
      })(),
    );
  data
    .command("checkdisk <dir>")
    .description("measure a disk's fsync latency and reliability")
    .option("--for <duration>", "duration of the measurement", "4s")
    .action((dir: string, flags: CheckDiskFlags) =>
      run(async ({ output }) => {
        const { runCheckDisk } = await import("../admin/data.js");
        return await runCheckDisk(output, dir, flags);
      })(),
    );
}

function addKvVerbs(program: Command, run: CliActionWrapper): void {
  const kv = program.command("kv").description("read and write keys in a shard that runs the kv app");
  const act = (verb: KvCall["verb"], words: Words, flags: KvFlags) =>
    run(async ({ output, admin, access, timeoutMs }) => {
      // Loaded here because only this command needs the apps and their database.
      const { runKv } = await import("../admin/kv.js");
      return await runKv(output, admin, { verb, ...words, flags, access, timeoutMs });
    })();
  const api = ["--api <host:port>", "address of the host to ask, instead of the masters"] as const;
  const file = ["--file <path>", "read the value from this file; - is standard input"] as const;
  kv.command("get <shard> <key>")
    .description("read a key (linearizable)")
    .option(...api)
    .option("--stale", "read from one replica without a quorum; the data may be stale")
    .option("--raw", "print only the bytes, without a newline")
    .action((shard: string, key: string, flags: KvFlags) => act("get", { shard, key, value: "" }, flags));
  kv.command("list <shard> [prefix]")
    .description("list keys and values in order, one per line")
    .option(...api)
    .option("--first <key>", "start listing at this key")
    .option("--limit <number>", "maximum number of pairs")
    .option("--keys", "omit the values")
    .action((shard: string, prefix: string | undefined, flags: KvListFlags) =>
      run(async ({ output, admin, access, timeoutMs }) => {
        const { listKv } = await import("../admin/kv.js");
        await listKv(output, admin, { shard, prefix: prefix ?? "", flags, access, timeoutMs });
      })(),
    );
  kv.command("delete <shard> <key>")
    .description("delete a key")
    .option(...api)
    .action((shard: string, key: string, flags: KvFlags) => act("delete", { shard, key, value: "" }, flags));
  for (const verb of ["put", "append"] as const) {
    kv.command(`${verb} <shard> <key> [value]`)
      .description(verb === "put" ? "set a key" : "append to the value of a key")
      .option(...api)
      .option(...file)
      .action((shard: string, key: string, value: string | undefined, flags: KvFlags) =>
        act(verb, { shard, key, value }, flags),
      );
  }
  kv.command("cas <shard> <key> [value]")
    .description("set a key if it has the expected value")
    .option(...api)
    .option(...file)
    .option("--expect <value>", "expected current value")
    .option("--absent", "expect that the key does not exist")
    .action((shard: string, key: string, value: string | undefined, flags: KvFlags) =>
      act("cas", { shard, key, value }, flags),
    );
}

interface Words {
  readonly shard: string;
  readonly key: string;
  readonly value: string | undefined;
}
