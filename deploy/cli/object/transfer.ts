/** `object export` and `object import`. */

import { createWriteStream, existsSync } from "node:fs";
import { rename, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { basename, dirname, resolve } from "node:path";
import { pipeline } from "node:stream/promises";
import { type ObjectRecord, type ObjectShardStatus, valueToJson } from "../../../nodehost/objects.js";
import { checkNoPendingWork } from "../../../shared/client/objects/transfer.js";
import { sumOf } from "../../../shared/collections/sum.js";
import { errorText, isOpError } from "../../../shared/errors.js";
import { invalidArgument } from "../../../shared/input/arguments.js";
import { splitCommaList } from "../../../shared/input/host-port.js";
import { pluralize } from "../../../shared/text/count.js";
import type { CliContext } from "../common/call.js";
import { escapeControlChars } from "../common/escape.js";
import { EXIT_CODES } from "../common/failure.js";
import { listObjectTypeNames, withKeyspace } from "../common/objects.js";
import { createProgressPrinter } from "../common/progress.js";
import type { Flags } from "../flags/flag.js";
import type { OBJECT_EXPORT, OBJECT_IMPORT } from "../flags/object.js";
import { prepareArchiveExport } from "./archive/export.js";
import type { ObjectName } from "./archive/export-builder.js";
import { BASE_DIRECTORY_PATTERN, type Mark } from "./archive/format.js";
import { LineSorter } from "./archive/line-sorter.js";
import { ArchiveReader, listBaseDirectories } from "./archive/reader.js";
import { ImportFile } from "./import-file.js";

/** Exports objects from a running keyspace, a backup or an archive. Without a file, the lines go to stdout. */
export async function exportObjects(
  call: CliContext,
  keyspace: string,
  file: string | undefined,
  flags: Flags<typeof OBJECT_EXPORT>,
): Promise<void> {
  const { type, from, force } = flags;
  if (file !== undefined && (file === "" || existsSync(file))) {
    const problem = file === "" ? "" : ", which exists already";
    throw invalidArgument(`file is ${JSON.stringify(file)}${problem}, expected the name of a new file`);
  }
  const progress = createProgressPrinter(call.output);
  let exported = 0;
  let mark: Mark | undefined;
  const onExported = (): void => {
    exported += 1;
    progress(() => `exported ${pluralize(exported, "object")} so far`);
  };
  async function* linesOf(records: AsyncIterable<ObjectRecord>): AsyncGenerator<string> {
    for await (const record of records) {
      if (record.state !== undefined) onExported();
      yield `${valueToJson(record)}\n`;
    }
  }
  const write = (records: AsyncIterable<ObjectRecord>): Promise<void> => writeLines(file, linesOf(records));
  if (from !== undefined && ((flags.at ?? flags.changedAfter) !== undefined || isArchive(from))) {
    mark = await exportArchive(call, { ...flags, from, keyspace, file }, onExported);
  } else if (from !== undefined) {
    const { readBackupObjects } = await import("./from-backup.js");
    const directory = resolve(dirname(file ?? "."));
    await write(await readBackupObjects(call, { from, keyspace, type, force, directory }));
  } else {
    await withKeyspace(call, keyspace, async (client) => {
      const shards = await client.status();
      if (type !== undefined && !listObjectTypeNames(shards).includes(type)) {
        throw invalidArgument(`--type is "${type}", expected ${listObjectTypeNames(shards).join(" or ")}`);
      }
      if (!force) checkNoPendingWork(shards, "--force");
      const givenUp = sumOf(shards, (shard) => shard.givenUpCount ?? 0);
      if (givenUp > 0)
        call.output.note(`warning: the export lacks ${pluralize(givenUp, "given-up task")}: see object errors`);
      for (const note of orphanNotes(shards, type)) call.output.note(escapeControlChars(note));
      // By default, export revisions only if the keyspace has a change log. They are not always exported, because older
      // versions of Drumline reject the field `revision`, and because it would disturb scripts that compare exports.
      const revisions = flags.revisions || shards.some(({ changeLog }) => changeLog !== undefined);
      await write(client.export(type, { revisions, force: true }));
    });
  }
  if (file === undefined) return;
  call.output.result(
    { keyspace, file, exported, mark },
    `exported ${pluralize(exported, "object")} of keyspace ${keyspace} to ${file}`,
  );
}

function isArchive(from: string): boolean {
  try {
    return BASE_DIRECTORY_PATTERN.test(basename(from)) || listBaseDirectories(from).length > 0;
  } catch {
    // `from` is not readable here, but may name a backup that only the masters can read.
    return false;
  }
}

async function exportArchive(
  { output }: CliContext,
  request: Flags<typeof OBJECT_EXPORT> & {
    readonly from: string;
    readonly keyspace: string;
    readonly file: string | undefined;
  },
  onExported: () => void,
): Promise<Mark> {
  const { from, keyspace, file, changedAfter } = request;
  const note = (text: string): void => output.note(escapeControlChars(text));
  const onAbsent = ({ type, key }: ObjectName): void => {
    if (output.json && file !== undefined) output.object({ absent: { type, key } });
    else note(`${type} ${JSON.stringify(key)} did not exist at the mark`);
  };
  // Put the sorter's temporary files beside the output file if there is one, because the system's temporary directory
  // is often in memory.
  const sorter = new LineSorter(file === undefined ? tmpdir() : dirname(file));
  try {
    const { fold, mark } = prepareArchiveExport(
      new ArchiveReader(from, keyspace, createProgressPrinter(output)),
      request,
      sorter,
      note,
    );
    await writeLines(file, fold.lines(changedAfter !== undefined, { onExported, onAbsent }));
    return mark;
  } catch (error) {
    throw error instanceof Error && "path" in error
      ? invalidArgument(`${from} cannot be read: ${errorText(error)}`)
      : error;
  } finally {
    sorter.close();
  }
}

/**
 * Returns a warning for each type that has stored objects but is not defined in any host's module. An import into hosts
 * with the same module would refuse these objects.
 */
function orphanNotes(shards: readonly ObjectShardStatus[], only: string | undefined): string[] {
  const known = shards.flatMap(({ versions }) => Object.values(versions).flatMap(Object.keys));
  const counts = new Map<string, number>();
  for (const [type, count] of shards.flatMap(({ objects }) => Object.entries(objects))) {
    if (!known.includes(type) && (only ?? type) === type) counts.set(type, (counts.get(type) ?? 0) + count);
  }
  return [...counts].map(
    ([type, count]) =>
      `warning: the export has ${pluralize(count, "object")} of type ${type}, which the hosts' module does not export; ` +
      "an import needs a module with this type, or --type to leave them out",
  );
}

/**
 * Writes the lines to a file or to stdout. The file gets its final name only when it is complete, so that nobody
 * imports half of an export.
 */
async function writeLines(file: string | undefined, lines: AsyncIterable<string> | Iterable<string>): Promise<void> {
  if (file === undefined) return await pipeline(lines, process.stdout, { end: false });
  const partial = `${file}.partial`;
  try {
    await pipeline(lines, createWriteStream(partial, { mode: 0o600, flush: true }));
    await rename(partial, file);
  } catch (error) {
    await rm(partial, { force: true });
    throw isOpError(error) ? error : invalidArgument(`${file} cannot be written: ${errorText(error)}`);
  }
}

/**
 * Imports a file of objects. A line with `ifRevision` replaces its object only if the object still has that revision.
 * The exit code is 1 if an object was not written or has lost work, unless the flags ask for that. A script that corrects
 * exported objects can then export the object again and repeat its correction.
 */
export async function importObjects(
  call: CliContext,
  keyspace: string,
  file: string,
  flags: Flags<typeof OBJECT_IMPORT>,
): Promise<number> {
  const { replace, dropWork, dropRows, skipExisting, dryRun } = flags;
  if (dropWork && flags.keepWork) throw invalidArgument("give either --keep-work or --drop-work");
  if (skipExisting && replace) throw invalidArgument("give either --replace or --skip-existing");
  const source = new ImportFile(
    file,
    flags.type === undefined ? undefined : splitCommaList(flags.type),
    createProgressPrinter(call.output),
  );
  const { output } = call;
  const warn = (text: string): void => output.note(escapeControlChars(`warning: ${text}`));
  const note = (what: string, { type, key }: ObjectName): void =>
    output.note(escapeControlChars(`${what}: ${type} ${JSON.stringify(key)}`));
  const {
    imported,
    skipped,
    conflicts = [],
    droppedWork = [],
  } = await withKeyspace(call, keyspace, (client) =>
    source.importWith(client, { replace, keepWork: !dropWork, dropRows, dryRun }, warn, (object) =>
      note("skipped", object),
    ),
  );
  const { checked, leftOut } = source;
  const isAsAsked = (skipExisting ? conflicts.length : skipped) === 0 && (dropWork || droppedWork.length === 0);
  const exitCode = isAsAsked ? EXIT_CODES.ok : EXIT_CODES.failed;
  if (output.json) {
    const counts = dryRun
      ? { dryRun, checked }
      : {
          imported,
          skipped,
          ...(conflicts.length > 0 && { conflicts }),
          ...(droppedWork.length > 0 && { droppedWork }),
        };
    output.object({ keyspace, file, ...counts, ...(flags.type !== undefined && { leftOut }) });
    return exitCode;
  }
  for (const { type, key } of conflicts)
    output.line(escapeControlChars(`not replaced: ${type} ${JSON.stringify(key)}`));
  for (const object of droppedWork) note("dropped unfinished effects or awaited replies", object);
  const why = replace
    ? "were changed meanwhile, or occur twice in the file, or were written by an interrupted run"
    : `exist already and were left unchanged${skipExisting ? "" : " (--skip-existing accepts that, and --replace overwrites them)"}`;
  const parts = [
    dryRun
      ? `${pluralize(checked, "object")} can be imported into keyspace ${keyspace}`
      : `imported ${pluralize(imported, "object")} into keyspace ${keyspace}`,
    conflicts.length > 0 &&
      `${conflicts.length} no longer have the revision in ifRevision: export and correct them again`,
    skipped > conflicts.length && `${skipped - conflicts.length} ${why}`,
    droppedWork.length > 0 && `${droppedWork.length} have lost unfinished work`,
    leftOut > 0 && `${leftOut} of other types are left out`,
  ];
  output.line(parts.filter(Boolean).join("; "));
  return exitCode;
}
