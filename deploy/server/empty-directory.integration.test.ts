/** What happens when `open` or `serve` starts on an empty directory. */
import assert from "node:assert/strict";
import { existsSync, mkdirSync, renameSync, rmSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { connect, defineObject } from "../../nodehost/objects.js";
import { HostClient, MasterClient } from "../../shared/client/index.js";
import { runCaptured } from "../../test/kit/backups.js";
import { tempDir } from "../../test/kit/temp.js";
import { eventually, HANG_MS } from "../../test/kit/wait.js";
import { freePortTriples } from "../cli/local/ports.js";
import { writeServeFile } from "./directory.js";
import { type OpenDeployment, open } from "./index.js";

const Account = defineObject("account", {
  initial: () => ({ balance: 0 }),
  commands: { deposit: ({ state }, amount: number) => (state.balance += amount) },
  queries: { balance: ({ state }) => state.balance },
});
const OPTIONS = { objects: [Account], shards: 1, timeoutMs: HANG_MS };

const MISMATCH = "DL_ERR_DEPLOYMENT_MISMATCH";
const AWAITS_RESTORE = { code: "DL_ERR_ACCESS_LIMIT", message: /backupDir has backups of an earlier one/ };

/** A machine whose deployment has an account with 100, and three clients that keep running while it restarts. */
async function openSite(t: TestContext, { deploymentId = 0, hasBackupDir = false }) {
  t.mock.method(process, "emitWarning", () => {});
  const [top, [base = 0]] = await Promise.all([tempDir(), freePortTriples(1)]);
  const data = join(top, "data");
  const logger = { debug() {}, info() {}, warn() {}, error() {}, child: () => logger };
  // One process binds only the three ports above `ports`.
  const ports = base - 1;
  let running: OpenDeployment | undefined;
  t.after(() => running?.close());
  const start = async (changeDisk = (): void => {}): Promise<OpenDeployment> => {
    await running?.close();
    changeDisk();
    if (deploymentId !== 0 && !existsSync(data)) {
      mkdirSync(data);
      await writeServeFile(data, { deploymentId, mode: "single" });
    }
    running = await open({ ...OPTIONS, data, ports, logger, ...(hasBackupDir && { backupDir: join(top, "backups") }) });
    return running;
  };
  const { addresses } = await start();
  const objects = await connect(addresses.api, { timeoutMs: HANG_MS });
  const [host, masters] = [
    new HostClient(addresses.api),
    new MasterClient(addresses.admin, {}, { timeoutMs: HANG_MS }),
  ];
  t.after(() => [objects, host, masters].map((client) => client.close()));
  const ann = objects.object(Account, "ann");
  await Promise.all([ann.deposit(100), host.info({ timeoutMs: HANG_MS })]);
  // A call may find the server unreachable until its client has connected again, but must never get an answer.
  const expectMismatch = async (call: () => Promise<unknown>): Promise<void> => {
    const outcomeOf = () =>
      call().then(
        () => "answered",
        ({ code }) => code === MISMATCH && code,
      );
    assert.equal(await eventually("the server is reached", outcomeOf), MISMATCH);
  };
  return {
    ...{ top, data, start, addresses, firstId: (await masters.status()).deploymentId },
    startEmpty: () => start(() => rmSync(data, { recursive: true })),
    async run(...words: string[]): Promise<string> {
      const { code, out, err } = await runCaptured(...words, "--master", data, "--timeout", `${HANG_MS}ms`);
      assert.equal(code, 0, err);
      return out;
    },
    async expectRefused(): Promise<void> {
      await expectMismatch(() => host.info());
      await expectMismatch(() => masters.keyspaces());
      await expectMismatch(() => objects.object(Account, "ann", { timeoutMs: 500 }).balance());
    },
    async expectBalance(balance: number): Promise<void> {
      const answered = (call: () => Promise<unknown>) => eventually("an answer", () => call().catch(() => undefined));
      assert.equal(await answered(() => ann.balance()), balance);
      await Promise.all([answered(() => host.info()), answered(() => masters.keyspaces())]);
    },
  };
}

test("running clients refuse an empty deployment that has the id of theirs, and return to their own", async (t) => {
  const site = await openSite(t, { deploymentId: 77 });
  const volume = join(site.top, "volume");
  await site.start(() => renameSync(site.data, volume));
  await site.expectRefused();
  await site.start(() => assert.ok(existsSync(join(site.data, "host/ancestry")), "a host refuses from its start on"));
  await site.expectRefused();
  await site.start(() => {
    rmSync(site.data, { recursive: true });
    renameSync(volume, site.data);
  });
  await site.expectBalance(100);
});

test("beside old backups a new deployment refuses calls until it is restored, and clients follow two restores", async (t) => {
  const site = await openSite(t, { hasBackupDir: true });
  const [first, second] = [join(site.top, "first"), join(site.top, "second")];
  await site.run("backup", "create");
  await site.run("backup", "create", "--download", first);
  // This client makes no call to the second deployment, so it needs the whole ancestry of the third.
  const sleeper = new MasterClient(site.addresses.admin, {}, { timeoutMs: HANG_MS });
  t.after(() => sleeper.close());
  await sleeper.keyspaces();
  await site.startEmpty();
  const restarted = await site.start();
  await assert.rejects(restarted.object(Account, "ann").deposit(5), AWAITS_RESTORE);
  await assert.rejects(restarted.object(Account, "ann").balance(), AWAITS_RESTORE);
  await assert.rejects(site.run("backup", "create"), { message: AWAITS_RESTORE.message });
  await site.expectRefused();
  await site.run("restore", "--from", first, "--everything", "--yes");
  await site.expectBalance(100);

  await site.run("backup", "create", "--download", second);
  await site.startEmpty();
  await site.run("restore", "--from", second, "--everything", "--yes");
  await site.expectBalance(100);
  await eventually("the first client follows", () => sleeper.keyspaces().catch(() => undefined));
});

test("an import works while a deployment waits for a restore, and an operator then declares the successor", async (t) => {
  const site = await openSite(t, { hasBackupDir: true });
  const file = join(site.top, "objects.jsonl");
  await site.run("backup", "create");
  await site.run("object", "export", "main", file);
  const empty = await site.startEmpty();
  const ann = empty.object(Account, "ann");
  await site.run("object", "import", "main", file);
  await site.run("deployment", "confirm", "--dry-run");
  await assert.rejects(ann.balance(), AWAITS_RESTORE);
  const masters = new MasterClient(empty.addresses.admin);
  t.after(() => masters.close());
  assert.match((await masters.status()).verdict?.text ?? "", AWAITS_RESTORE.message);
  await site.run("deployment", "confirm");
  assert.equal(await ann.balance(), 100);
  await site.expectRefused();
  assert.match(await site.run("deployment", "confirm", "--successor-of", `${site.firstId}`), /running clients of/);
  await site.expectBalance(100);
});

test("no deployment is created inside .next, but one that is there already opens with a warning", async (t) => {
  const top = await tempDir();
  const data = join(top, ".next/standalone/data");
  const refused = open({ ...OPTIONS, data }).then((opened) => opened.close());
  await assert.rejects(refused, { code: "DL_ERR_INVALID_CONFIG", message: /the next build deletes/ });
  assert.equal(existsSync(data), false);
  {
    await using safe = await open({ ...OPTIONS, data: join(top, "data") });
    await safe.object(Account, "ann").deposit(100);
  }
  mkdirSync(join(top, ".next/standalone"), { recursive: true });
  renameSync(join(top, "data"), data);
  const logger = { debug() {}, info() {}, warn: t.mock.fn(), error() {}, child: () => logger };
  await using moved = await open({ ...OPTIONS, data, logger });
  assert.equal(await moved.object(Account, "ann").balance(), 100);
  assert.match(JSON.stringify(logger.warn.mock.calls), /the next build deletes/);
});
