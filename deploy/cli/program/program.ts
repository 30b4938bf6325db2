/**
 * Lists the commands of `drumline`, and runs them. Every command that needs more than the client of the masters loads its
 * work only when it runs, so that all commands start quickly.
 */

import type { Access } from "../../../shared/access/index.js";
import { MasterClient } from "../../../shared/client/index.js";
import { isOpError } from "../../../shared/errors.js";
import { describeMismatch, invalidArgument } from "../../../shared/input/arguments.js";
import { parseDuration } from "../../../shared/text/duration.js";
import { confirmDeployment } from "../admin/changes.js";
import { showEvents, showPlan } from "../admin/show.js";
import { loadCliAccess } from "../common/access.js";
import type { CliContext } from "../common/call.js";
import { Command } from "../common/commander.js";
import { EXIT_CODES, failureReportOf, parseInvocation } from "../common/failure.js";
import { enableHostNames } from "../common/host-names.js";
import { resolveMasterApiAddresses } from "../common/masters.js";
import { Output } from "../common/output.js";
import type { SettingsOptionAdder } from "../common/settings.js";
import { programVersion } from "../common/version.js";
import { type CliCommand, command, group } from "../flags/command.js";
import { createOption, type FlagTable, parseFlags, text, toggle, withDefault, withVariable } from "../flags/flag.js";
import { LOCAL, UNUSED } from "../flags/rules.js";
import { backup, restore } from "./backup.js";
import { buildCompletionScript } from "./completion.js";
import { keyspace } from "./keyspace.js";
import { broker, certificates, cluster, config, demo, dev, init, master, nodehost, serve } from "./local.js";
import { object } from "./object.js";
import { data, host, kv, op, recover, scheduler, shard, status } from "./operate.js";
import { installOptionChecks } from "./option-rules.js";

/** In the order of the help text. */
const COMMANDS = [
  serve,
  certificates,
  cluster,
  group("deployment", "manage a deployment that takes the place of a lost one", [confirmDeployment]),
  demo,
  dev,
  broker,
  init,
  master,
  nodehost,
  status,
  showPlan,
  host,
  op,
  scheduler,
  showEvents,
  recover,
  backup,
  restore,
  config,
  shard,
  keyspace,
  object,
  kv,
  data,
  command("completion", {
    help: "print a bash completion script: source <(drumline completion)",
    rules: { ...LOCAL, json: UNUSED },
    run: ({ output }, _flags, self) => output.line(buildCompletionScript(self.parent ?? self)),
  }),
];

const GLOBAL_FLAGS = {
  json: toggle("print results on stdout and errors on stderr as JSON lines"),
  config: withVariable("DRUMLINE_CONFIG", text("<file>", "configuration file (default: drumline.yaml, if it exists)")),
  master: withVariable(
    "DRUMLINE_MASTER",
    text("<host:port>", "API addresses of the masters, separated by commas, or the data directory of serve or open()"),
  ),
  tlsDir: text("<dir>", "certificate directory (the tlsDir setting)"),
  timeout: withDefault("10s", text("<duration>", "timeout of each call")),
};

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

/** Builds all commands with their options. `done` receives the exit code. */
export function buildProgram(done: (code: number) => void, addSettings: SettingsOptionAdder): Command {
  const program = new Command("drumline")
    .description("Multi-group Raft for Node.js, with automatic replica placement and repair")
    .version(programVersion(), "--version", "print the version")
    .showSuggestionAfterError(true)
    .configureHelp({ showGlobalOptions: true })
    .exitOverride()
    // Suppress Commander's error output, because failure.ts writes all errors in one format.
    .configureOutput({ writeErr: () => {} });
  const definitions = new Map<Command, CliCommand>();
  const add = (parent: Command, definition: CliCommand): void => {
    const { usage, help, flags = {}, settings, commands = [], run, exits } = definition;
    const added = parent.command(usage).description(help);
    definitions.set(added, definition);
    addFlags(added, flags);
    if (settings !== undefined) addSettings(added, settings);
    for (const child of commands) add(added, child);
    if (run === undefined) return;
    added.action(async () => {
      try {
        const args = [...added.processedArgs, parseFlags(flags, added.opts()), added];
        done(await perform(program, (call) => Reflect.apply(run, definition, [call, ...args])));
      } finally {
        if (exits) setImmediate(() => process.stdout.write("", () => process.exit())).unref();
      }
    });
  };
  addFlags(program, GLOBAL_FLAGS);
  for (const definition of COMMANDS) add(program, definition);
  program.hook("preAction", passTlsDir);
  installOptionChecks(program, definitions);
  return program;
}

function addFlags(target: Command, flags: FlagTable): void {
  for (const [key, flag] of Object.entries(flags)) target.addOption(createOption(key, flag));
}

/**
 * Passes the global --tls-dir on to the subcommand. The root command consumes this flag at any position, so a
 * subcommand that defines the same option would never see it. The value is therefore copied to that subcommand. Other
 * commands get the value through DRUMLINE_TLS_DIR.
 */
function passTlsDir(program: Command, command: Command): void {
  const { tlsDir } = parseFlags(GLOBAL_FLAGS, program.opts());
  if (tlsDir === undefined) return;
  if (tlsDir.trim() === "") throw invalidArgument("--tls-dir is empty, expected a directory");
  const commands = [command, command.parent].flatMap((one) => (one === null || one === program ? [] : [one]));
  const owners = commands.filter(({ options }) => options.some(({ long }) => long === "--tls-dir"));
  for (const owner of owners) owner.setOptionValue("tlsDir", tlsDir);
  if (!owners.includes(command)) process.env["DRUMLINE_TLS_DIR"] = tlsDir;
}

async function perform(program: Command, action: (call: CliContext) => unknown): Promise<number> {
  const flags = parseFlags(GLOBAL_FLAGS, program.opts());
  const timeoutMs = parseDuration(flags.timeout);
  if (timeoutMs === undefined || timeoutMs <= 0) {
    throw invalidArgument(describeMismatch("timeout", flags.timeout, "a duration such as 10s"));
  }
  const { config: configPath } = flags;
  const output = new Output(flags.json);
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
    return typeof result === "number" ? result : EXIT_CODES.ok;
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
