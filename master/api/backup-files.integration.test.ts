/** Tests how the leading master reads a backup that another master has on its own disk. */
import assert from "node:assert/strict";
import { mkdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { OpError } from "../../shared/errors.js";
import { tempDir } from "../../test/kit/temp.js";
import type { Master } from "../loop/index.js";
import { readBackupChunk, readOwnBackupChunk, removeOwnBackup } from "./backup-files.js";

test("a file is read from the master that has it, and is missing only if that is certain", async () => {
  const [root, disk] = [await tempDir(), await tempDir()];
  await mkdir(join(disk, root, "run/shard-1"), { recursive: true });
  await writeFile(join(disk, root, "run/backup.json"), "{}");
  await writeFile(join(disk, root, "run/shard-1/snapshot.dls"), "abc");
  const read = (file: string, third: Promise<unknown>) => {
    const askEach = (_method: unknown, { path, offset }: { path: string; offset: number }) => [
      readOwnBackupChunk(leader, { path: join(disk, path), offset }).then((reply) => ({
        master: { replicaId: 2 },
        reply,
      })),
      third,
    ];
    const leader: Master = { replicaId: 1, peers: { askEach } } as unknown as Master;
    return readBackupChunk(leader, { path: join(root, file), offset: 1 });
  };
  const hanging = new Promise(() => {});
  assert.equal(new TextDecoder().decode((await read("run/shard-1/snapshot.dls", hanging)).data ?? undefined), "bc");
  assert.equal((await read("run/shard-2/snapshot.dls", hanging)).found, false);
  const master = { replicaId: 3 };
  assert.equal((await read("other/backup.json", Promise.resolve({ master, reply: { found: false } }))).found, false);
  const silent = Promise.resolve({ master, error: new OpError("DL_ERR_UNREACHABLE") });
  await assert.rejects(read("other/backup.json", silent), /the backups of master 3 are not known/);
});

test("a master removes nothing but a backup in its backupDir", async () => {
  const master = { replicaId: 1, options: { deploymentId: 7 } } as unknown as Master;
  const refused = { code: "DL_ERR_INVALID_ARGUMENT" };
  for (const id of ["", "..", "notes"]) await assert.rejects(removeOwnBackup(master, await tempDir(), id), refused);
  await assert.rejects(removeOwnBackup(master, undefined, "2026-11-28T03-00-00-000Z"), refused);
});
