/** A replica that rewrites its file at the start says so, and can be stopped meanwhile. */
import assert from "node:assert/strict";
import { statSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { type Logger, silentLogger } from "../../shared/env/env.js";
import { defineObject } from "../../shared/objects/define.js";
import { createSteadyEnv } from "../../test/kit/steady.js";
import { tempDir } from "../../test/kit/temp.js";
import { kvDiskApp } from "../apps/index.js";
import { NodeHost } from "../index.js";
import { commitLmdb, openCheckedLmdb } from "../lmdb/index.js";
import { objectApp } from "../objects.js";
import type { App } from "../rsm/index.js";
import { createFileRewriteQueue } from "./machines.js";

const Note = defineObject("note", { initial: () => ({}), commands: {} });
const APPS = [objectApp("notes", [Note], { storage: "disk" }), kvDiskApp()];

/** Leaves a file that has no records, and returns a function for its size. */
async function emptiedFile(directory: string): Promise<() => number> {
  const { db, close } = await openCheckedLmdb(directory, async (opened) => opened);
  await commitLmdb(directory, () => db.put(Buffer.of(1), Buffer.alloc(2_000_000)));
  await commitLmdb(directory, () => db.remove(Buffer.of(1)));
  await close();
  return () => statSync(join(directory, "data.mdb")).size;
}

for (const app of APPS) {
  test(`${app.name}: an aborted start leaves the file, and the next start logs its rewrite`, async (t) => {
    assert.ok(app.kind === "onDisk");
    const dataDir = await tempDir();
    const size = await emptiedFile(dataDir);
    const before = size();
    const machine = await app.create(1, 1, { dataDir });
    await machine.open(AbortSignal.abort()).catch(() => {});
    await machine.close();
    assert.equal(size(), before);

    const said: string[] = [];
    const logger: Logger = { ...silentLogger, info: (_, message) => void said.push(message), child: () => logger };
    const env = { ...createSteadyEnv(), logger };
    const host = await NodeHost.open({ raftAddress: "127.0.0.1:0", dataDir: await tempDir(), env });
    t.after(() => host.close());
    const placed: App = { ...app, create: () => app.create(1, 1, { dataDir }) };
    await host.startApp(new Map([[1, host.raftAddress]]), false, placed, { shardId: 1, replicaId: 1 });
    assert.ok(size() < before);
    assert.match(said.join("\n"), /^rewriting the file of a shard.*\n.* is rewritten$/m);
  });
}

test("an aborted rewrite does not wait for its turn, and does not let the next one overtake", async () => {
  const inTurn = createFileRewriteQueue();
  const begun: string[] = [];
  let endFirst = (): void => {};
  const firstEnded = new Promise<void>((resolve) => (endFirst = resolve));
  const rewrite = (name: string, ended?: Promise<void>) => async () => {
    begun.push(name);
    await ended;
    return { fileBytes: 0, usedBytes: 0 };
  };
  const abort = new AbortController();
  const all = [inTurn(rewrite("first", firstEnded)), inTurn(rewrite("aborted"), abort.signal), inTurn(rewrite("last"))];
  await new Promise(setImmediate);
  abort.abort();
  await new Promise(setImmediate);
  assert.deepEqual(begun, ["first", "aborted"]);
  endFirst();
  await Promise.all(all);
  assert.deepEqual(begun, ["first", "aborted", "last"]);
});
