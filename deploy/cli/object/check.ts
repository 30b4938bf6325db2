/** `object check`: tests a module of objects against all data in a backup, without masters or hosts. */

import { Console } from "node:console";
import { tmpdir } from "node:os";
import { requireKeyspaceInBackup } from "../../../master/backup/index.js";
import type { MasterStateView } from "../../../master/db/index.js";
import { ReleaseCheck, type ReleaseDataCheckReport, type StoredDataFinding } from "../../../nodehost/backups.js";
import { isObjectApp, type ObjectDefinition } from "../../../nodehost/objects.js";
import { OpError } from "../../../shared/errors.js";
import { invalidArgument } from "../../../shared/input/arguments.js";
import { pluralize } from "../../../shared/text/count.js";
import { appNameForStorage } from "../../../shared/types/storage.js";
import { openCompleteBackup } from "../backup/stored.js";
import type { CliContext } from "../common/call.js";
import { escapeControlChars } from "../common/escape.js";
import { EXIT_CODES } from "../common/failure.js";
import type { Output } from "../common/output.js";
import { WaitReporter } from "../common/wait-reporter.js";
import type { Flags } from "../flags/flag.js";
import type { OBJECT_CHECK } from "../flags/object.js";
import { loadApps } from "../process/apps.js";

/**
 * Runs the check, and resolves to the exit code. The exit code is 1 if the process exits before the check has finished.
 * The checked module runs in this process, so it could otherwise make the check seem to pass by calling
 * `process.exit(0)`.
 */
export async function checkRelease(
  call: CliContext,
  module: string,
  flags: Flags<typeof OBJECT_CHECK>,
): Promise<number> {
  const onEarlyExit = (): void => {
    call.output.note(escapeControlChars(`drumline: ${module} has ended the process, or never finishes loading`));
    process.exitCode = EXIT_CODES.failed;
  };
  // Redirect the module's output, because stdout is for the result.
  globalThis.console = new Console(process.stderr);
  process.once("exit", onEarlyExit);
  try {
    return await rehearse(call, module, flags);
  } finally {
    process.off("exit", onEarlyExit);
  }
}

async function rehearse(call: CliContext, module: string, flags: Flags<typeof OBJECT_CHECK>): Promise<number> {
  const { output } = call;
  const backup = await openCompleteBackup(call, flags.from, flags.force);
  const masters = await backup.masters();
  const { app, definitions } = await loadDefinitions(module);
  const names = flags.keyspace === undefined ? keyspacesFor(app, masters) : [flags.keyspace];
  const keyspaces = names.map((name) => requireKeyspaceInBackup(backup, masters, name));
  let failures = 0;
  for (const { name: keyspace, shardIds } of keyspaces) {
    const waiting = new WaitReporter(output);
    let place = "";
    const rehearsal = new ReleaseCheck(definitions, {
      now: () => performance.now(),
      onProgress: (checked) => waiting.progress(`${place}: ${countsText(checked)} checked`),
    });
    for (const [at, shardId] of shardIds.entries()) {
      if (!rehearsal.report.isComplete) break;
      place = `keyspace ${keyspace}, shard ${at + 1} of ${shardIds.length}`;
      await backup.verify(shardId);
      if (!(await backup.holdsObjects(shardId)))
        throw invalidArgument(`keyspace ${keyspace} of the backup holds no objects`);
      await backup.checked(shardId, () => rehearsal.shard(() => backup.snapshot(shardId).payload()));
    }
    const { report } = rehearsal;
    if (output.json) output.object({ keyspace, ...report });
    else printReport(output, keyspace, report);
    failures += report.failures;
  }
  return failures === 0 ? EXIT_CODES.ok : EXIT_CODES.failed;
}

/**
 * Loads the module as a host does, and returns its object definitions. The app itself does not expose the definitions,
 * so this function creates a state machine to get them.
 */
async function loadDefinitions(module: string) {
  const [app] = await loadApps([module]);
  if (app === undefined || !isObjectApp(app)) throw new OpError("DL_ERR_APP_INVALID", `${module} exports no objects`);
  // Any directory will do: an on-disk state machine touches its directory only when it is opened.
  const machine = await Reflect.apply(app.create, app, [1, 1, { dataDir: tmpdir() }]);
  const definitions: ReadonlyMap<string, ObjectDefinition> = machine.definitions;
  return { app: app.name, definitions };
}

/**
 * Returns the keyspaces to check: those that run the module's app. Keyspaces that `restore --as` has created are left
 * out, unless they have been promoted. If only one keyspace remains, it is chosen even if it runs another app. The
 * reason is that an app is usually named after the module's file, and the file of a new release often has a different
 * name.
 */
function keyspacesFor(app: string, { keyspaces }: MasterStateView): string[] {
  const ordinary = [...keyspaces.values()].filter(({ isCopy }) => isCopy !== true);
  const chosen =
    ordinary.length === 1 ? ordinary : ordinary.filter(({ spec }) => appNameForStorage(spec.app, "memory") === app);
  if (chosen.length > 0) return chosen.map(({ name }) => name).sort();
  const names = [...keyspaces.values()].map(({ name }) => name).sort();
  if (names.length === 0) throw new OpError("DL_ERR_KEYSPACE_NOT_FOUND", "the backup has no keyspace");
  throw invalidArgument(`the backup has no keyspace of app ${app}: give --keyspace with one of ${names.join(", ")}`);
}

const CAUSES: Readonly<Record<StoredDataFinding["cause"], string>> = {
  missing: "the module lacks the name",
  renamed: "the release looks like a rename",
  moved: "a field looks renamed, and nothing converts it",
  unfilled: "queries would not get a field of initial",
  newer: "stored by a newer version",
  migrate: "migrate fails",
  index: "the index function fails",
  arguments: "the schemas refuse the arguments",
  hangs: "a function does not return",
  unstable: "migrate gives another result each time",
  repeated: "migrate would convert them again in the next version",
  drops: "migrate erases stored values",
  unconverted: "the states have a migrate, and these rows have none",
};

function printReport(output: Output, keyspace: string, report: ReleaseDataCheckReport): void {
  const { checked, migrated, failures, warnings, unlisted } = report;
  for (const { severity, kind, type, name, cause, count, examples } of report.findings) {
    const word = output.paint(severity === "failure" ? "red" : "yellow", `${severity}:`);
    output.line(
      `${word} ${escapeControlChars(`${pluralize(count, kind)} of ${type}${name && `.${name}`}: ${CAUSES[cause]}`)}`,
    );
    for (const { key, item, error, at } of examples) {
      const place = `${type} ${JSON.stringify(key)}${item === undefined ? "" : `, ${kind} ${JSON.stringify(item)}`}`;
      output.line(`  ${escapeControlChars(`${place}: ${error}`)}`);
      if (at !== undefined) output.line(`    ${escapeControlChars(at)}`);
    }
    if (count > examples.length) output.line(`  and ${count - examples.length} more`);
  }
  if (unlisted > 0) output.line(`${unlisted} more are not listed`);
  const converted = `${pluralize(migrated.objects, "object")} and ${pluralize(migrated.rows, "row")}`;
  output.line(escapeControlChars(`keyspace ${keyspace}: checked ${countsText(checked)}; migrate ran for ${converted}`));
  const verdict = failures === 0 ? "no failures" : pluralize(failures, "failure");
  const rest = report.isComplete ? "" : "; the check has stopped at the function that does not return";
  output.line(`${verdict}${warnings === 0 ? "" : `, ${pluralize(warnings, "warning")}`}${rest}`);
}

function countsText({ objects, rows, work }: ReleaseDataCheckReport["checked"]): string {
  return `${pluralize(objects, "object")}, ${pluralize(rows, "row")} and ${pluralize(work, "waiting task")}`;
}
