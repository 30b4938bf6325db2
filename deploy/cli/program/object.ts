/** Definitions of the subcommands of `object`. The files that implement them are loaded only when needed. */
import type { Command } from "commander";
import type { CliActionWrapper } from "../common/call.js";
import type { ChangesFlags } from "../object/changes.js";
import type { CheckFlags } from "../object/check.js";
import type { ObjectErrorsFlags } from "../object/errors.js";
import type { ListFlags, RetryDropRemoveFlags } from "../object/repair.js";
import type { ExportImportFlags } from "../object/transfer.js";

/** Adds the CLI command `object`, with its subcommands (verbs). */
export function addObjectVerbs(program: Command, run: CliActionWrapper): void {
  const object = program
    .command("object")
    .description("inspect, call, export, import and repair the objects of a keyspace, and check a release");
  addInspectVerbs(object, run);
  addTransferVerbs(object, run);
  addCheckVerb(object, run);
  addRepairVerbs(object, run);
}

function addInspectVerbs(object: Command, run: CliActionWrapper): void {
  const load = (): Promise<typeof import("../object/inspect.js")> => import("../object/inspect.js");
  object
    .command("status <keyspace>")
    .description("show each shard's object count, pending tasks, versions and failures")
    .action((name: string) => run(async (call) => (await import("../common/objects.js")).showObjects(call, name))());
  object
    .command("get <keyspace> <type> <key>")
    .description(
      "show the state, version, size, alarm, timers and effects of an object, and its waiting and failing messages",
    )
    .action((keyspace: string, type: string, key: string) =>
      run(async (call) => (await load()).getObject(call, { keyspace, type, key }))(),
    );
  object
    .command("call <keyspace> <type> <key> <method> [arguments]")
    .description(`run a command or query, and print its answer; the arguments are a JSON array, such as '["late"]'`)
    .action((...[keyspace, type, key, method, json]: [string, string, string, string, string | undefined]) =>
      run(async (call) => (await load()).callObject(call, { keyspace, type, key }, method, json))(),
    );
  object
    .command("list <keyspace> <type>")
    .description("list the keys of a type, even if the module no longer defines it")
    .option("--prefix <text>", "list only keys with this prefix")
    .option("--refused", "list only objects that the hosts reject because a newer version wrote them")
    .action((keyspace: string, type: string, flags: ListFlags) =>
      run(async (call) => (await import("../object/repair.js")).listObjects(call, keyspace, type, flags))(),
    );
  object
    .command("errors <keyspace> [type] [key]")
    .description(
      "show failing alarms, messages, timers and effects, and the last failed calls, with their errors, arguments and hosts",
    )
    .option("--command <name>", 'only this command, query or effect, or "alarm"')
    .option("--follow", "keep running, and print each new failure")
    .action((keyspace: string, type: string | undefined, key: string | undefined, flags: ObjectErrorsFlags) =>
      run(async (call) => (await import("../object/errors.js")).showErrors(call, { keyspace, type, key }, flags))(),
    );
}

function addTransferVerbs(object: Command, run: CliActionWrapper): void {
  const loadTransfer = (): Promise<typeof import("../object/transfer.js")> => import("../object/transfer.js");
  object
    .command("export <keyspace> [file]")
    .description("write all objects with their alarms and timers as JSON lines, to a new file or to stdout")
    .option("--type <name>", "only the objects of this type")
    .option("--from <backup>", "export from a backup or archive; a local directory needs no running deployment")
    .option("--at <time>", 'point in time to export from an archive, such as "2030-01-31 14:05" (default: the latest)')
    .option("--changed-after <time>", "only the objects that have changed in the archive after this time")
    .option("--revisions", "include each object's revision, for ifRevision (the default if the change log is on)")
    .option("--force", "export even if messages between objects are pending; they are left out")
    .action((name: string, file: string | undefined, flags: ExportImportFlags) =>
      run(async (call) => (await loadTransfer()).exportObjects(call, name, file, flags))(),
    );
  object
    .command("import <keyspace> <file>")
    .description("import objects from an export; existing objects are skipped, which makes the exit code 1")
    .option("--replace", "overwrite existing objects")
    .option("--skip-existing", "exit with 0 although existing objects were skipped, as when an import is repeated")
    .option("--keep-work", "replaced objects keep their unfinished effects and awaited replies (the default)")
    .option("--drop-work", "replaced objects lose their unfinished effects, awaited replies and unmentioned timers")
    .option("--drop-rows", "replaced objects lose the collections for which the file has no rows")
    .option("--type <names>", "only the objects of these types, separated by commas")
    .option("--dry-run", "check every line, and write nothing")
    .action((name: string, file: string, flags: ExportImportFlags) =>
      run(async (call) => (await loadTransfer()).importObjects(call, name, file, flags))(),
    );
  object
    .command("changes <keyspace>")
    .description("stream all objects and then their changes as JSON lines, to an archive or to stdout, until stopped")
    .option(
      "--to <directory>",
      "write an archive for point-in-time recovery (`export --at`), or resume an existing one",
    )
    .option("--keep <duration>", "retention period of the archive, such as 7d or 4w (default: keep everything)")
    .option(
      "--http-address <host:port>",
      "with --to: serve the age of the latest recovery point at /metrics, for Prometheus",
    )
    .option("--after <cursor>", "without --to: continue after this cursor")
    .action((name: string, flags: ChangesFlags) =>
      run(async (call) => (await import("../object/changes.js")).followChanges(call, name, flags))(),
    );
}

function addCheckVerb(object: Command, run: CliActionWrapper): void {
  object
    .command("check <module>")
    .description("test a module's migrations, index functions and schemas against a backup, and report failures")
    .requiredOption("--from <backup>", "backup to test against; a local directory needs no running deployment")
    .option("--keyspace <name>", "the keyspace to check (default: the only one, or those of the module's app)")
    .option("--force", "accept an incomplete backup")
    .action(async (module: string, flags: CheckFlags) => {
      try {
        await run(async (call) => (await import("../object/check.js")).checkRelease(call, module, flags))();
      } finally {
        // Exit explicitly, because a connection or timer of the checked module would keep the process alive.
        setImmediate(() => process.stdout.write("", () => process.exit())).unref();
      }
    });
}

function addRepairVerbs(object: Command, run: CliActionWrapper): void {
  const load = (): Promise<typeof import("../object/repair.js")> => import("../object/repair.js");
  object
    .command("retry <keyspace> [type] [key]")
    .description("retry failing alarms, messages, timers and effects now, including those stopped for crashing a host")
    .option("--command <name>", 'only this command or effect, or "alarm"')
    .option("--given-up", "run the messages and other tasks that were refused instead")
    .option("--dry-run", "count the matches, and change nothing")
    .action((keyspace: string, type: string | undefined, key: string | undefined, flags: RetryDropRemoveFlags) =>
      run(async (call) => (await load()).retryTasks(call, { keyspace, type, key }, flags))(),
    );
  object
    .command("drop <keyspace> <type> [key]")
    .description("discard failing alarms, messages, timers and effects permanently")
    .option("--command <name>", 'only this command or effect, or "alarm"')
    .option("--waiting", "also discard delivered messages that have not run yet, and pending or running effects")
    .option("--given-up", "clear the list of refused tasks and permanently failed effects instead")
    .option("--dry-run", "count the matches, and change nothing (the default without --yes)")
    .option("--yes", "confirm the change")
    .action((keyspace: string, type: string, key: string | undefined, flags: RetryDropRemoveFlags) =>
      run(async (call) => (await load()).dropTasks(call, { keyspace, type, key }, flags))(),
    );
  object
    .command("remove <keyspace> <type> [key]")
    .description(
      "remove objects with their alarms, messages, timers and effects permanently, without running their code",
    )
    .option("--all", "all objects of the type, instead of one key")
    .option("--dry-run", "count the matches, and change nothing (the default without --yes)")
    .option("--yes", "confirm the change")
    .action((keyspace: string, type: string, key: string | undefined, flags: RetryDropRemoveFlags) =>
      run(async (call) => (await load()).removeObjects(call, { keyspace, type, key }, flags))(),
    );
}
