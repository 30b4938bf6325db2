/** The LMDB checkpoint store: rows are stored, commits are atomic, and damaged rows and files are refused. */
import assert from "node:assert/strict";
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { open } from "lmdb";
import { crc32 } from "../../shared/codec/crc32.js";
import { tempDir } from "../../test/kit/temp.js";
import { createLmdbCheckpointFactory } from "./lmdb-checkpoint.js";

test("rows survive a restart, after replacements and removals", async () => {
  const root = await mkdtemp(join(tmpdir(), "drumline-lmdb-"));
  try {
    const open = createLmdbCheckpointFactory(crc32);
    let store = await open(root);
    assert.equal((await store.load()).size, 0);
    const long = new Uint8Array(100_000).fill(7);
    await store.commit([
      { key: "a", value: Uint8Array.of(1) },
      { key: "b/1", value: long },
      { key: "empty", value: new Uint8Array(0) },
    ]);
    await store.commit([
      { key: "a", value: Uint8Array.of(2, 3) },
      { key: "empty", value: undefined },
      { key: "never", value: undefined },
    ]);
    await store.close();
    store = await open(root);
    assert.deepEqual(
      [...(await store.load())].map(([key, value]) => [key, value.length, value[0]]),
      [
        ["a", 2, 2],
        ["b/1", 100_000, 7],
      ],
    );
    assert.ok(store.diskBytes() > 100_000);
    await store.close();
  } finally {
    await rm(root, { recursive: true });
  }
});

test("a commit whose rows cannot all be encoded changes nothing", async () => {
  const poison = Uint8Array.of(9);
  const factory = createLmdbCheckpointFactory((bytes, seed) =>
    bytes === poison ? assert.fail("no memory") : crc32(bytes, seed),
  );
  const store = await factory(await tempDir());
  const changes = [
    { key: "a", value: Uint8Array.of(1) },
    { key: "b", value: poison },
  ];
  await assert.rejects(store.commit(changes), /no memory/);
  assert.equal((await store.load().finally(() => store.close())).size, 0);
});

test("a row whose checksum does not match is refused", async () => {
  const root = await mkdtemp(join(tmpdir(), "drumline-lmdb-"));
  try {
    const store = await createLmdbCheckpointFactory(crc32)(root);
    await store.commit([{ key: "a", value: Uint8Array.of(1) }]);
    await store.close();
    const other = await createLmdbCheckpointFactory((bytes, seed) => crc32(bytes, seed) ^ 1)(root);
    await assert.rejects(other.load(), { code: "DL_ERR_LOGDB_CORRUPT", message: /data\.mdb: row / });
    await other.close();
  } finally {
    await rm(root, { recursive: true });
  }
});

test("missing rows are detected, and damaged pages by a child process, both with the file's name", async () => {
  const root = await mkdtemp(join(tmpdir(), "drumline-lmdb-"));
  try {
    const store = await createLmdbCheckpointFactory(crc32)(root);
    for (const key of ["a", "b", "c"]) await store.commit([{ key, value: Uint8Array.of(1) }]);
    await store.close();
    for (const key of ["b", "!sum"]) {
      const raw = open<Uint8Array, string>({ path: root, noSubdir: false, encoding: "binary", maxDbs: 0 });
      await raw.remove(key);
      await raw.close();
      const damaged = await createLmdbCheckpointFactory(crc32, { walk: false })(root);
      await assert.rejects(damaged.load(), { code: "DL_ERR_LOGDB_CORRUPT", message: /data\.mdb: rows are missing/ });
      await damaged.close();
    }

    const file = join(root, "data.mdb");
    const bytes = await readFile(file);
    const damages = [
      // LMDB refuses a file whose first meta page is wrong.
      { start: 24, end: 48, message: /LMDB damaged: .*data\.mdb: reading it ended with MDB_INVALID/ },
      // It trusts the pages behind the meta pages, and crashes the process on them.
      { start: bytes.length / 2, end: bytes.length, message: /LMDB damaged: .*data\.mdb: reading it ended with SIG/ },
    ];
    for (const { start, end, message } of damages) {
      await writeFile(file, Buffer.from(bytes).fill(0x5a, start, end));
      const corrupt = { code: "DL_ERR_LOGDB_CORRUPT", message };
      await assert.rejects(createLmdbCheckpointFactory(crc32)(root), corrupt);
      await assert.rejects(createLmdbCheckpointFactory(crc32, { readOnly: true })(root), corrupt);
    }
  } finally {
    await rm(root, { recursive: true });
  }
});
