/**
 * Finds the stored forms in the bytes of recorded directories, with the names and versions of
 * docs/internals/formats.md. Use it only on unpacked copies, because opening a log may write to it.
 */
import { readdirSync, readFileSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import { open } from "lmdb";
import { decodeMasterCommand } from "../../master/db/index.js";
import { buildLmdbOpenOptions } from "../../nodehost/lmdb/index.js";
import { createLmdbCheckpointFactory, openWalLogDb } from "../../nodehost/logdb/index.js";
import { createRealEnv } from "../../shared/env/real-env.js";
import { createRealFiles } from "../../shared/files/real-files.js";
import { decodeValue } from "../../shared/objects/value.js";
import { type EntryBlock, EntryType, entriesOf } from "../../shared/raft/block.js";
import { BLOCK_FLAGS_OFFSET, BLOCK_VERSION_OFFSET, FLAG_BLOCK_METADATA_ONLY } from "../../shared/raft/block-check.js";

const env = createRealEnv();
const files = createRealFiles();
const OBJECT_ENTRIES = [
  ...["outcomes", "messages", "delivered", "versions", "level", "bound", "hold", "rewind", "suspect", "amend"],
  ...["data", "fill", "stage", "sweep", "work", "letters", "fire", "effects"],
  ...["fire named", "forget", "declare", "index page", "census", "23", "24", "alarms", "freeze", "thaw", "retire"],
  ...["29", "replace", "change log", "import", "release", "progress"],
];
const SNAPSHOT_FLAGS = ["shrunk", "on disk", "compressed", "external files"];

/** `objectShards`: ids of the shards whose entries are those of objects. */
export async function formsBelow(top: string, objectShards: readonly number[] = []): Promise<string[]> {
  const forms = new Set<string>();
  const names = readdirSync(top, { recursive: true, encoding: "utf8" }).sort();
  for (const name of names) {
    const path = join(top, name);
    const json = /(?:^|\/)((?:host|export|backup)\.json)$/.exec(name)?.[1];
    if (json !== undefined) forms.add(`${json} ${JSON.parse(readFileSync(path, "utf8")).version}`);
    if (/^(peers|addresses\.json|fence\.json)$/.test(name)) forms.add(basename(name));
    if (name.endsWith(".jsonl")) forms.add("export of objects");
    if (name.endsWith("/snapshot.dls")) for (const form of snapshotForms(readFileSync(path))) forms.add(form);
    if (name.endsWith(".seg")) for (const form of frameForms(readFileSync(path))) forms.add(form);
    if (/^machines\/[^/]+\/data\.mdb$/.test(name)) forms.add(await tableForm(dirname(path)));
  }
  for (const name of names.filter((one) => one.endsWith("host.json"))) {
    for await (const form of logForms(join(top, dirname(name)), objectShards)) forms.add(form);
  }
  return [...forms].sort();
}

/** Unused segments contain only zeros. */
function* frameForms(bytes: Buffer): Generator<string> {
  if (bytes.toString("latin1", 4, 8) === "DLWF") yield `frame ${bytes.readUInt8(8)}`;
}

function* snapshotForms(bytes: Buffer): Generator<string> {
  const version = bytes.readUInt32LE(8);
  const flags = bytes.readUInt32LE(16);
  yield `snapshot file ${version}`;
  for (const [bit, name] of SNAPSHOT_FLAGS.entries()) {
    if ((flags & (1 << bit)) !== 0) yield `snapshot file ${version}, ${name}`;
  }
  const master = bytes.indexOf("DLS0");
  if (master >= 0) yield `snapshot of shard 0 ${bytes.readUInt8(master + 4)}`;
}

async function tableForm(directory: string): Promise<string> {
  const db = open<Buffer, Buffer>({ ...buildLmdbOpenOptions(directory), keyEncoding: "binary", readOnly: true });
  try {
    const row = db.get(Buffer.from([0]));
    if (row !== undefined) return `row of kv-disk ${row.readUInt8(0)}`;
    // The first record of a table of objects is its summary, after a checksum and a hash.
    const [summary] = db.getRange({ limit: 1 });
    return summary === undefined
      ? "empty table"
      : `table of objects ${Object(decodeValue(summary.value.subarray(8))).version}`;
  } finally {
    await db.close();
  }
}

async function* logForms(dataDir: string, objectShards: readonly number[]): AsyncGenerator<string> {
  const directory = join(dataDir, "logdb", "checkpoint");
  if (readFileSync(join(directory, "data.mdb")).includes("!sum")) yield "row !sum";
  const store = await createLmdbCheckpointFactory(env.crc32, { readOnly: true, walk: false })(directory);
  const format = (await store.load()).get("format");
  await store.close();
  yield `log ${format?.[0]}`;
  for await (const { shardId, block } of blocksOf(dataDir)) {
    yield* blockForms(block.bytes);
    if (shardId === 0) yield* commandForms(block);
    if (objectShards.includes(shardId)) yield* objectForms(block);
  }
}

/** The log blocks of all replicas of a stopped host. */
export async function* blocksOf(
  dataDir: string,
): AsyncGenerator<{ readonly shardId: number; readonly block: EntryBlock }> {
  const logDb = await openWalLogDb({
    files,
    walDir: join(dataDir, "wal"),
    dataDir: join(dataDir, "logdb"),
    dataSetId: JSON.parse(readFileSync(join(dataDir, "host.json"), "utf8")).dataSetId,
    env,
    checkpointStore: createLmdbCheckpointFactory(env.crc32, { walk: false }),
    onFatal: () => {},
  });
  try {
    for (const key of logDb.list().present) {
      const { first = 1, last = 0 } = logDb.state(key) ?? {};
      for (let next = first; next <= last;) {
        for (const block of await logDb.read(key, next, last, 1 << 20)) {
          yield { shardId: key.shardId, block };
          next = block.last + 1;
        }
      }
    }
  } finally {
    await logDb.close();
  }
}

function* blockForms(bytes: Uint8Array): Generator<string> {
  const version = `block ${bytes[BLOCK_VERSION_OFFSET]}`;
  yield version;
  if (((bytes[BLOCK_FLAGS_OFFSET] ?? 0) & FLAG_BLOCK_METADATA_ONLY) !== 0) yield `${version} of metadata`;
}

function* objectForms(block: EntryBlock): Generator<string> {
  for (const { type, cmd } of entriesOf(block)) {
    if (type === EntryType.Application) yield `entry of objects ${cmd[0]}, ${OBJECT_ENTRIES[cmd[1] ?? 0] ?? cmd[1]}`;
  }
}

/** Version 2 is written only for commands that version 1 cannot express. */
function* commandForms(block: EntryBlock): Generator<string> {
  for (const { type, cmd } of entriesOf(block)) {
    if (type !== EntryType.Application) continue;
    const version = `command of shard 0 ${cmd[0]}`;
    yield cmd[0] === 1 ? version : `${version}, ${decodeMasterCommand(cmd).kind}`;
  }
}
