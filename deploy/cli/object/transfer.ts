/** `object export` and `object import`. */

import { createWriteStream, existsSync } from "node:fs";
import { rename, rm } from "node:fs/promises";
import { dirname, resolve } from "node:path";
import { pipeline } from "node:stream/promises";
import { type ObjectRecord, type ObjectShardStatus, valueToJson } from "../../../nodehost/objects.js";
import { errorText, isOpError, OpError } from "../../../shared/errors.js";
import { invalid } from "../../../shared/input/arguments.js";
import { splitList } from "../../../shared/input/host-port.js";
import type { Call } from "../common/call.js";
import { escaped } from "../common/escape.js";
import { typesOf, withKeyspace } from "../common/objects.js";
import { ImportFile } from "./import.js";

export interface TransferFlags {
  readonly from?: string;
  readonly type?: string;
  readonly force?: boolean;
  readonly replace?: boolean;
  readonly dryRun?: boolean;
}

/** Without a file, the lines go to stdout. */
export async function exportObjects(
  call: Call,
  keyspace: string,
  file: string | undefined,
  flags: TransferFlags,
): Promise<void> {
  const { type, from, force = false } = flags;
  if (file !== undefined && (file === "" || existsSync(file))) {
    throw invalid(`file is ${JSON.stringify(file)}, expected the name of a new file`);
  }
  let exported = 0;
  const write = async (records: AsyncIterable<ObjectRecord>): Promise<void> => {
    async function* lines(): AsyncGenerator<string> {
      for await (const record of records) {
        if (record.state !== undefined) exported += 1;
        yield `${valueToJson(record)}\n`;
      }
    }
    await (file === undefined ? pipeline(lines, process.stdout, { end: false }) : writeWhole(file, lines()));
  };
  if (from !== undefined) {
    const { storedObjects } = await import("./from-backup.js");
    const directory = resolve(dirname(file ?? "."));
    await write(await storedObjects(call, { from, keyspace, type, force, directory }));
  } else {
    await withKeyspace(call, keyspace, async (client) => {
      const shards = await client.status();
      if (type !== undefined && !typesOf(shards).includes(type)) {
        throw invalid(`--type is "${type}", expected ${typesOf(shards).join(" or ")}`);
      }
      const messages = shards.reduce((sum, shard) => sum + shard.messages, 0);
      if (messages > 0 && !force) {
        throw new OpError("DL_ERR_UNSAFE", `${messages} messages have not run yet, and the export would lack them`);
      }
      const effects = shards.reduce((sum, shard) => sum + (shard.effects ?? 0), 0);
      if (effects > 0 && !force) {
        throw new OpError("DL_ERR_UNSAFE", `${effects} effects have not finished, and the export would lack them`);
      }
      for (const note of orphanNotes(shards, type)) call.output.note(escaped(note));
      await write(client.export(type));
    });
  }
  if (file === undefined) return;
  if (call.output.json) call.output.object({ keyspace, file, exported });
  else call.output.line(`exported ${exported} objects of keyspace ${keyspace} to ${file}`);
}

/** Names the objects whose type no host has, because an import with the same module refuses them. */
function orphanNotes(shards: readonly ObjectShardStatus[], only: string | undefined): string[] {
  const known = shards.flatMap(({ versions }) => Object.values(versions).flatMap(Object.keys));
  const counts = new Map<string, number>();
  for (const [type, count] of shards.flatMap(({ objects }) => Object.entries(objects))) {
    if (!known.includes(type) && (only ?? type) === type) counts.set(type, (counts.get(type) ?? 0) + count);
  }
  return [...counts].map(
    ([type, count]) =>
      `warning: the export has ${count} objects of type ${type}, which the hosts' module does not export; ` +
      "an import needs a module with this type, or --type to leave them out",
  );
}

/** The file gets its name when it is complete, so that nobody imports half of an export. */
async function writeWhole(file: string, lines: AsyncIterable<string>): Promise<void> {
  const partial = `${file}.partial`;
  try {
    await pipeline(lines, createWriteStream(partial, { mode: 0o600, flush: true }));
    await rename(partial, file);
  } catch (error) {
    await rm(partial, { force: true });
    throw isOpError(error) ? error : invalid(`${file} cannot be written: ${errorText(error)}`);
  }
}

export async function importObjects(call: Call, keyspace: string, file: string, flags: TransferFlags): Promise<void> {
  const { replace = false, dryRun = false } = flags;
  const source = new ImportFile(file, flags.type === undefined ? undefined : splitList(flags.type));
  const { output } = call;
  const warn = (text: string): void => output.note(escaped(`warning: ${text}`));
  const { imported, skipped } = await withKeyspace(call, keyspace, (client) => source.importWith(client, flags, warn));
  const { checked, leftOut } = source;
  if (output.json) {
    const counts = dryRun ? { dryRun, checked } : { imported, skipped };
    output.object({ keyspace, file, ...counts, ...(flags.type !== undefined && { leftOut }) });
    return;
  }
  const why = replace
    ? "were changed meanwhile, or stand twice in the file"
    : "exist already (--replace overwrites them)";
  const parts = [
    dryRun
      ? `${checked} objects can be imported into keyspace ${keyspace}`
      : `imported ${imported} objects into keyspace ${keyspace}`,
    skipped > 0 && `${skipped} ${why}`,
    leftOut > 0 && `${leftOut} of other types are left out`,
  ];
  output.line(parts.filter(Boolean).join("; "));
}
