/** `object export` and `object import`. */
import { createWriteStream, existsSync } from "node:fs";
import { rename, rm } from "node:fs/promises";
import { pipeline } from "node:stream/promises";
import { valueToJson } from "../../nodehost/objects/index.js";
import { errorText, isOpError, OpError } from "../../shared/errors.js";
import type { Call } from "./call.js";
import { readObjectLines } from "./object-lines.js";
import { typesOf, withKeyspace } from "./objects.js";

export interface TransferFlags {
  readonly type?: string;
  readonly force?: boolean;
  readonly replace?: boolean;
}

/** Without a file, the lines go to stdout. */
export async function exportObjects(
  call: Call,
  keyspace: string,
  file: string | undefined,
  flags: TransferFlags,
): Promise<void> {
  const { type, force = false } = flags;
  if (file !== undefined && (file === "" || existsSync(file))) {
    throw new OpError("DL_ERR_INVALID_ARGUMENT", `file is ${JSON.stringify(file)}, expected the name of a new file`);
  }
  let exported = 0;
  await withKeyspace(call, keyspace, async (client) => {
    const shards = await client.status();
    if (type !== undefined && !typesOf(shards).includes(type)) {
      throw new OpError("DL_ERR_INVALID_ARGUMENT", `--type is "${type}", expected ${typesOf(shards).join(" or ")}`);
    }
    const messages = shards.reduce((sum, shard) => sum + shard.messages, 0);
    if (messages > 0 && !force) {
      throw new OpError("DL_ERR_UNSAFE", `${messages} messages have not run yet, and the export would lack them`);
    }
    async function* lines(): AsyncGenerator<string> {
      for await (const record of client.export(type)) {
        exported += 1;
        yield `${valueToJson(record)}\n`;
      }
    }
    await (file === undefined ? pipeline(lines, process.stdout, { end: false }) : writeWhole(file, lines()));
  });
  if (file === undefined) return;
  if (call.output.json) call.output.object({ keyspace, file, exported });
  else call.output.line(`exported ${exported} objects of keyspace ${keyspace} to ${file}`);
}

/** The file gets its name when it is complete, so that nobody imports half of an export. */
async function writeWhole(file: string, lines: AsyncIterable<string>): Promise<void> {
  const partial = `${file}.partial`;
  try {
    await pipeline(lines, createWriteStream(partial, { mode: 0o600, flush: true }));
    await rename(partial, file);
  } catch (error) {
    await rm(partial, { force: true });
    throw isOpError(error)
      ? error
      : new OpError("DL_ERR_INVALID_ARGUMENT", `${file} cannot be written: ${errorText(error)}`);
  }
}

export async function importObjects(call: Call, keyspace: string, file: string, flags: TransferFlags): Promise<void> {
  const { replace = false } = flags;
  const { imported, skipped } = await withKeyspace(call, keyspace, async (client) => {
    // The first pass finds a wrong line before anything is written.
    for await (const _ of readObjectLines(file));
    return await client.import(readObjectLines(file), { replace });
  });
  const why = replace
    ? "were changed meanwhile, or stand twice in the file"
    : "exist already (--replace overwrites them)";
  if (call.output.json) call.output.object({ keyspace, file, imported, skipped });
  else
    call.output.line(
      `imported ${imported} objects into keyspace ${keyspace}${skipped > 0 ? `; ${skipped} ${why}` : ""}`,
    );
}
