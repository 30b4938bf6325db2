/**
 * Records directories of `open`, with a backup and an export of each, all written by the package of a release:
 *
 *   node dist/test/compat/record-open.js RELEASE
 */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import type { ObjectRecord } from "../../nodehost/objects.js";
import { eventually, HANG_MS } from "../kit/wait.js";
import { everyValue } from "./bank-app.js";
import { STORAGES } from "./feed-recording.js";
import { defineOffice } from "./office-app.js";
import { oldBuild } from "./old-build.js";
import { defineRoom, FILLED_ROWS, RECORDED_DATE } from "./open-recording.js";
import { recordPart } from "./pack.js";

const LONG_TIMEOUT = { timeoutMs: HANG_MS };

const release = process.argv[2] ?? assert.fail("usage: record-open.js RELEASE");
const old = await oldBuild(release);
const objects = await old.objects();
const { Desk, Registry } = defineOffice(objects, { isUp: false });
const Room = defineRoom(objects);

/** Small objects, and one whose rows need several log entries. */
function recordsNamed(name: string): ObjectRecord[] {
  const rooms = Array.from({ length: 20 }, (_, i) => ({ type: "room", key: `${name}-${i}`, state: { i } }));
  const rows = Array.from({ length: 40 }, (_, i) => ({ key: i + 1, value: "x".repeat(40_000) }));
  return [...rooms, { type: "room", key: name, state: {}, collections: { messages: { rows } } }];
}

await recordPart({ release, part: "open", names: STORAGES }, async (directory, storage) => {
  const options = { data: join(directory, "data"), storage, shards: 2, ...LONG_TIMEOUT };
  const drumline = await (await old.server()).open({ objects: [Desk, Registry, Room], ...options });
  const command = async (...words: string[]): Promise<string> => {
    const args = [old.drumline, ...words, "--master", drumline.addresses.admin];
    return (await promisify(execFile)(process.execPath, args, { maxBuffer: 1 << 26 })).stdout;
  };
  const desk = drumline.object(Desk, "kept");
  await desk.note("before");
  await desk.file("values", everyValue());
  await drumline.object(Room, "filled").fill(FILLED_ROWS);
  const host = new (await old.client()).HostClient(drumline.addresses.api);
  for (const { shardId } of await drumline.status()) {
    await eventually("a snapshot", () => host.requestSnapshot(shardId, { compactionOverhead: 1 }, LONG_TIMEOUT));
  }
  host.close();

  // These entries follow the snapshots, so they stay in the Raft log. The second import replaces the first.
  await drumline.import(recordsNamed("imported"));
  await drumline.import(recordsNamed("imported"), { replace: true });
  await desk.file("date", RECORDED_DATE);
  writeFileSync(join(directory, "export.jsonl"), await command("object", "export", "main"));
  await command("backup", "create", "--download", join(directory, "backup"));
  await drumline.object(Desk, "caller").phone("hanging");
  await eventually("the effect has begun", async () => (await drumline.object(Registry, "caller").effects()) === 1);
  await drumline.close();
});
