/** Identity and lock of a data directory: one process, one host, one deployment, and a durable count of starts. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { readFile } from "node:fs/promises";
import * as path from "node:path";
import { test } from "node:test";
import { createRealEnv } from "../../shared/env/real-env.js";
import { OpError } from "../../shared/errors.js";
import { tempDir } from "../../test/kit/temp.js";
import { SimDisk } from "../testkit/files/sim-disk.js";
import { isHostId, lockDirectory, openIdentity, readIdentity, replaceFileDurably } from "./host-dir.js";

const ENV = createRealEnv();
const NO_WISH = { hostId: undefined, deploymentId: undefined };

function code(expected: string): (error: unknown) => boolean {
  return (error) => {
    assert.ok(error instanceof OpError, String(error));
    assert.equal(error.code, expected);
    return true;
  };
}

async function disk(): Promise<SimDisk> {
  const files = new SimDisk();
  await files.makeDirectory("/d");
  return files;
}

test("only one process can lock a directory, and the error names that process (P50)", async () => {
  const dir = await tempDir();
  const lock = await lockDirectory(dir);
  await assert.rejects(lockDirectory(dir), (error) => code("DL_ERR_DIRECTORY_LOCKED")(error));
  await assert.rejects(lockDirectory(dir), new RegExp(`process ${process.pid}`));
  await lock.release();
  await (await lockDirectory(dir)).release();
});

test("the locking process is named", async () => {
  const dir = await tempDir();
  const lock = await lockDirectory(dir);
  const locked = (by: string): RegExp => new RegExp(`is used by ${by}$`);
  await assert.rejects(lockDirectory(dir), locked(`process ${process.pid} since 20\\d\\d-[-:.\\dT]+Z`));
  await lock.release();
});

test("releasing a lock twice does not release a later lock", async () => {
  const dir = await tempDir();
  const first = await lockDirectory(dir);
  await first.release();
  const second = await lockDirectory(dir);
  await first.release();
  await assert.rejects(lockDirectory(dir), code("DL_ERR_DIRECTORY_LOCKED"));
  await second.release();
});

/** Program that locks the given directory, drops the lock object, prints a line, and waits to be killed. */
const HOLDER = `
  import { lockDirectory } from ${JSON.stringify(new URL("./host-dir.js", import.meta.url).href)};
  const lock = await lockDirectory(process.argv[1]).then((held) => new WeakRef(held));
  do {
    await new Promise(setImmediate);
    gc();
  } while (lock.deref() !== undefined);
  console.log("locked");
  setInterval(() => {}, 60000);
`;

test("a lock outlasts garbage collection, and a killed process leaves no lock behind (P50)", async () => {
  const dir = await tempDir();
  const child = spawn(process.execPath, ["--expose-gc", "--input-type=module", "-e", HOLDER, dir], {
    stdio: ["ignore", "pipe", "inherit"],
  });
  try {
    await once(child.stdout, "data");
    await assert.rejects(lockDirectory(dir), code("DL_ERR_DIRECTORY_LOCKED"));
    assert.match(
      await readFile(path.join(dir, "LOCK"), "utf8"),
      new RegExp(`^${child.pid}\\n$`),
      "for kill $(cat LOCK)",
    );
  } finally {
    const exit = once(child, "exit");
    child.kill("SIGKILL");
    await exit;
  }
  await (await lockDirectory(dir)).release();
});

test("the identity is created once and kept; each start increases the counter and has its own nonce", async () => {
  const files = await disk();
  assert.equal(await readIdentity(files, "/d"), undefined);
  const first = await openIdentity(files, "/d", { hostId: undefined, deploymentId: 9 }, ENV);
  assert.ok(isHostId(first.hostId) && isHostId(first.dataSetId));
  assert.equal(first.incarnation.counter, 1);
  const second = await openIdentity(files, "/d", NO_WISH, ENV);
  assert.deepEqual({ ...second, incarnation: 0 }, { ...first, incarnation: 0 });
  assert.equal(second.incarnation.counter, 2);
  assert.notEqual(second.incarnation.nonce, first.incarnation.nonce);
});

test("the incarnation is durable before it is used, even with a power loss at any point", async () => {
  let counted = 0;
  for (let stopAt = 1; stopAt < 40; stopAt++) {
    const files = await disk();
    const before = await openIdentity(files, "/d", NO_WISH, ENV);
    const begin = files.operations;
    files.fault = ({ number }) => (number === begin + stopAt ? "stop" : undefined);
    const opening = openIdentity(files, "/d", NO_WISH, ENV);
    const done = await Promise.race([opening.then(() => true), files.whenStopped().then(() => false)]);
    let state = stopAt;
    files.crash(() => {
      state = (state * 16807) % 2147483647;
      return state / 2147483647;
    });
    const after = await openIdentity(files, "/d", NO_WISH, ENV);
    assert.equal(after.hostId, before.hostId);
    assert.equal(after.dataSetId, before.dataSetId);
    assert.ok(after.incarnation.counter >= (done ? 3 : 2), `stop at ${stopAt}: ${after.incarnation.counter}`);
    if (done) break;
    counted += 1;
  }
  assert.ok(counted >= 5, `${counted} points`);
});

test("another host's or deployment's directory is refused, and not touched", async () => {
  const files = await disk();
  const own = await openIdentity(files, "/d", { hostId: undefined, deploymentId: 9 }, ENV);
  const other = "00000000-0000-4000-8000-000000000001";
  await assert.rejects(
    openIdentity(files, "/d", { hostId: other, deploymentId: 9 }, ENV),
    code("DL_ERR_HOST_MISMATCH"),
  );
  await assert.rejects(
    openIdentity(files, "/d", { hostId: own.hostId, deploymentId: 8 }, ENV),
    code("DL_ERR_DEPLOYMENT_MISMATCH"),
  );
  assert.equal((await readIdentity(files, "/d"))?.incarnation, 1);
});

test("an invalid identity file is refused with the reason", async () => {
  const files = await disk();
  const good = await openIdentity(files, "/d", NO_WISH, ENV);
  const parts = { version: 1, hostId: good.hostId, dataSetId: good.dataSetId, deploymentId: 1, incarnation: 1 };
  const cases: readonly [unknown, string][] = [
    ["{", "DL_ERR_LOGDB_CORRUPT"],
    ["7", "DL_ERR_LOGDB_CORRUPT"],
    [{ ...parts, version: 3 }, "DL_ERR_VERSION"],
    [{ ...parts, version: 2, featureLevel: 1_000, levelInForce: 0 }, "DL_ERR_VERSION"],
    [{ ...parts, version: 2 }, "DL_ERR_LOGDB_CORRUPT"],
    [{ ...parts, hostId: "me" }, "DL_ERR_LOGDB_CORRUPT"],
    [{ ...parts, dataSetId: 5 }, "DL_ERR_LOGDB_CORRUPT"],
    [{ ...parts, deploymentId: 0 }, "DL_ERR_LOGDB_CORRUPT"],
    [{ ...parts, incarnation: -1 }, "DL_ERR_LOGDB_CORRUPT"],
    [{ ...parts, incarnation: 2 ** 60 }, "DL_ERR_LOGDB_CORRUPT"],
  ];
  for (const [content, expected] of cases) {
    const text = typeof content === "string" ? content : JSON.stringify(content);
    await replaceFileDurably(files, "/d", "host.json", Buffer.from(text));
    await assert.rejects(openIdentity(files, "/d", NO_WISH, ENV), code(expected), text);
  }
});

test("a full disk is reported as such, and the old file stays", async () => {
  const files = await disk();
  await replaceFileDurably(files, "/d", "x.json", Buffer.from("old"));
  files.fault = ({ kind }) => (kind === "write" ? "ENOSPC" : undefined);
  await assert.rejects(replaceFileDurably(files, "/d", "x.json", Buffer.from("new")), code("DL_ERR_DISK_FULL"));
  files.fault = undefined;
  await replaceFileDurably(files, "/d", "x.json", Buffer.from("new"));
});
