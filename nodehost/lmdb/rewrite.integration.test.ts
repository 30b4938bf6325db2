/** A file that is mostly free is rewritten when it is opened, and keeps its records wherever that is interrupted. */
import assert from "node:assert/strict";
import { cpSync, existsSync, mkdirSync, readdirSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { type Logger, silentLogger } from "../../shared/env/env.js";
import { tempDir } from "../../test/kit/temp.js";
import { type CheckedLmdb, commitLmdb, openCheckedLmdb } from "./index.js";

const RECORDS = 2_000;

const opened = (directory: string) => openCheckedLmdb(directory, async (lmdb) => lmdb);
const sizeOf = (directory: string): number => statSync(join(directory, "data.mdb")).size;
const contentOf = ({ db }: CheckedLmdb): string[] =>
  Array.from(db.getRange(), ({ key, value }) => `${key.toString("hex")} ${value.length} ${value.at(-1)}`);

/** A store of which one record in `keptOneIn` is left. Keys begin with any byte, and some values fill several pages. */
async function thinned(keptOneIn: number, scale = 1): Promise<{ directory: string; content: string[] }> {
  const directory = await tempDir();
  const lmdb = await opened(directory);
  const { db } = lmdb;
  const keys = Array.from({ length: RECORDS }, (_, n) => Buffer.of(n >> 3, n & 7));
  const commit = (change: () => void) => commitLmdb(directory, () => db.transaction(change));
  await commit(() => {
    for (const [n, key] of keys.entries()) db.putSync(key, Buffer.alloc(scale * (n % 3 === 0 ? 9_000 : 900), n));
  });
  await commit(() => {
    for (const [n, key] of keys.entries()) if (n % keptOneIn !== 0) db.removeSync(key);
  });
  const content = contentOf(lmdb);
  await lmdb.close();
  return { directory, content };
}

test("a mostly free file shrinks, keeps its records and accepts new ones; a full file is left unchanged", async () => {
  const { directory, content } = await thinned(10);
  const before = sizeOf(directory);
  const lmdb = await opened(directory);
  assert.deepEqual([lmdb.rewrite?.fileBytes, lmdb.rewrite?.problem], [before, undefined]);
  assert.ok(sizeOf(directory) < before / 5);
  assert.deepEqual(contentOf(lmdb), content);
  await commitLmdb(directory, () => lmdb.db.put(Buffer.of(255), Buffer.of(7)));
  await lmdb.close();
  assert.deepEqual(readdirSync(directory).sort(), ["data.mdb", "lock.mdb"]);
  const { ino } = statSync(join(directory, "data.mdb"));
  const again = await opened(directory);
  assert.deepEqual([again.rewrite, statSync(join(directory, "data.mdb")).ino], [undefined, ino]);
  assert.deepEqual(contentOf(again), [...content, "ff 1 7"]);
  await again.close();
});

test("a crash during the copy, before the rename or after it loses nothing, and leaves no copy behind", async () => {
  const { directory, content } = await thinned(10);
  const rewritten = await tempDir();
  cpSync(directory, rewritten, { recursive: true });
  await (await opened(rewritten)).close();
  const small = join(rewritten, "data.mdb");
  const steps: ((crashed: string) => void)[] = [
    (crashed) => writeFileSync(join(crashed, "rewrite", "data.mdb"), Buffer.alloc(10_000, 1)),
    (crashed) => cpSync(small, join(crashed, "rewrite", "data.mdb")),
    (crashed) => cpSync(small, join(crashed, "data.mdb")),
  ];
  for (const step of steps) {
    const crashed = await tempDir();
    cpSync(directory, crashed, { recursive: true });
    mkdirSync(join(crashed, "rewrite"));
    writeFileSync(join(crashed, "in-use"), "");
    step(crashed);
    const lmdb = await opened(crashed);
    assert.deepEqual(contentOf(lmdb), content);
    assert.deepEqual([sizeOf(crashed), existsSync(join(crashed, "rewrite"))], [sizeOf(rewritten), false]);
    await lmdb.close();
  }
});

test("a copy that fails leaves the file as it is, and says why", async () => {
  const { directory, content } = await thinned(10);
  const before = sizeOf(directory);
  const lmdb = await openCheckedLmdb(directory, async (found) => found, {
    inTurn(rewrite) {
      writeFileSync(join(directory, "rewrite"), "no directory");
      return rewrite();
    },
  });
  assert.match(lmdb.rewrite?.problem ?? "", /EEXIST/);
  assert.deepEqual([contentOf(lmdb), sizeOf(directory)], [content, before]);
  await lmdb.close();
});

test("a long copy logs its progress, and ends after one transaction when it is aborted", async () => {
  // The records that are left need two transactions.
  const { directory, content } = await thinned(4, 3);
  const before = sizeOf(directory);
  let nowMs = 0;
  const abort = new AbortController();
  const copied: number[] = [];
  const logger: Logger = {
    ...silentLogger,
    info(fields) {
      if (!("copied" in fields)) return;
      copied.push(Number(fields.copied));
      abort.abort();
    },
    warn: (_, message) => assert.fail(message),
  };
  const env = { logger, now: () => (nowMs += 5_000) };
  const lmdb = await openCheckedLmdb(directory, async (found) => found, { signal: abort.signal, env });
  const [first = 0, ...later] = copied;
  assert.ok(first > 0 && first < content.length && later.length === 0, copied.join());
  assert.deepEqual([contentOf(lmdb), sizeOf(directory)], [content, before]);
  await lmdb.close();
  assert.deepEqual(readdirSync(directory).sort(), ["data.mdb", "lock.mdb"]);

  await (await openCheckedLmdb(directory, async (found) => found, { env })).close();
  assert.deepEqual(copied, [first, first, content.length]);
  assert.ok(sizeOf(directory) < before);
});
