/**
 * Runs the recipes for a copy off the machines and for reports as the manual prints them, on the shop example in one
 * process. The copy from Kubernetes runs in test/chaos/kubernetes.root.test.ts.
 */
import assert from "node:assert/strict";
import { execFile, spawnSync } from "node:child_process";
import { mkdirSync, readdirSync, readFileSync, rmSync, symlinkSync, utimesSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { promisify } from "node:util";
import { childEnvironment } from "../../deploy/cli/local/child-process.js";
import { type OpenDeployment, open } from "../../deploy/server/index.js";
import { listen } from "../../examples/deployment.js";
import { Order, Stock } from "../../examples/shop/objects.js";
import { PaymentsStandIn } from "../../examples/shop/payments-stand-in.js";
import { skipWithoutRclone, startBucket } from "../kit/bucket.js";
import { all } from "../kit/data-model.js";
import { createProject } from "../kit/project.js";
import { printed } from "../kit/recipes.js";
import { eventually, HANG_MS } from "../kit/wait.js";
import { DRUMLINE, ROOT } from "./kit.js";

const BACKUPS = "docs/operate/backups.md";
const REPORTS = "docs/operate/reports.md";
/** Starts faster than npx, and never asks a registry. */
const NPX = 'npx() { PATH="node_modules/.bin:$PATH" "$@"; }';
const DAY_MS = 86_400_000;
/** Tea has so many deliveries that an export writes them in lines of their own. */
const DELIVERIES = { cocoa: 1, coffee: 3, tea: 3_000 };

class Project {
  readonly dir: string;
  readonly env: NodeJS.ProcessEnv;

  constructor(dir: string) {
    this.dir = dir;
    this.env = { ...childEnvironment(), HOME: dir, TMPDIR: join(dir, "tmp") };
    mkdirSync(join(dir, "tmp"));
    mkdirSync(join(dir, "node_modules/.bin"));
    symlinkSync(DRUMLINE, join(dir, "node_modules/.bin/drumline"));
  }

  async open(t: TestContext): Promise<OpenDeployment> {
    const drumline = await open({
      objects: [Order, Stock],
      data: join(this.dir, "data"),
      shards: 3,
      timeoutMs: HANG_MS,
    });
    t.after(() => drumline.close());
    return drumline;
  }

  async type(commands: string): Promise<string> {
    const options = { cwd: this.dir, env: this.env, timeout: HANG_MS };
    return (await promisify(execFile)("sh", ["-ec", `${NPX}\n${commands}`], options)).stdout;
  }
}

/** Supplies the shop, and places orders of which a third is declined. Resolves when no work is left. */
async function trade(t: TestContext, drumline: OpenDeployment): Promise<void> {
  const { server } = new PaymentsStandIn();
  process.env["PAYMENTS_URL"] = await listen(server);
  t.after(() => server.close().closeAllConnections());
  for (const [sku, length] of Object.entries(DELIVERIES)) {
    await Promise.all(Array.from({ length }, (_, n) => drumline.object(Stock, sku).supply(100 + (n % 7), 250)));
  }
  for (let n = 1; n <= 12; n++) {
    const items: [string, number][] = [
      ["tea", n],
      [n % 2 === 0 ? "coffee" : "cocoa", 2],
    ];
    await drumline.object(Order, `o-${n}`).place(items, n % 3 === 0 ? "declined" : "good", HANG_MS);
  }
  await eventually("all orders have ended", async () => {
    const open = await all(drumline.find(Order, "open"));
    return open.length === 0 && (await drumline.status()).every(({ messages }) => messages === 0);
  });
}

/** The command of the line of a crontab that has this text. */
function cronCommand(text: string): string {
  return /^(?:\S+ ){5}(.*)$/m.exec(printed(BACKUPS, text))?.[1] ?? "";
}

/** Runs the commands of Drumline in the checklist, except the first, which one process cannot pass. */
async function checkChecklist(project: Project): Promise<void> {
  writeFileSync(
    join(project.dir, "account.mjs"),
    'export * from "./node_modules/drumline/dist/examples/shop/objects.js";',
  );
  const commands = readFileSync(join(ROOT, "docs/operate/going-live.md"), "utf8").match(/npx drumline [^`]+/g) ?? [];
  assert.ok(commands.length > 1);
  for (const command of commands.slice(1)) {
    await project.type(/config print|object check/.test(command) ? command : `${command} --master ./data`);
  }
}

test("a copy in a bucket is kept for 30 days, is missed when it lapses, and restores a lost disk", {
  skip: skipWithoutRclone(),
}, async (t) => {
  const bucket = await startBucket(t);
  const project = new Project(await createProject({ "offsite.sh": printed(BACKUPS, "rclone copyto") }));
  project.env["RCLONE_CONFIG"] = bucket.config;
  symlinkSync(project.dir, join(project.dir, "shop"));
  const [copy, alert] = [cronCommand("sh offsite.sh"), cronCommand("--max-age")];
  const stored = (): string[] => readdirSync(bucket.directory).sort();
  assert.notEqual(await project.type(alert), "", "the bucket is empty");
  for (const days of [31, 29, 2]) {
    const [file, time] = [join(bucket.directory, `2000-${days}.tgz`), new Date(Date.now() - days * DAY_MS)];
    writeFileSync(file, "");
    utimesSync(file, time, time);
  }

  await assert.rejects(project.type(copy), /not a data directory/);
  assert.deepEqual(stored(), ["2000-2.tgz", "2000-29.tgz", "2000-31.tgz"], "a backup that fails removes nothing");
  assert.notEqual(await project.type(alert), "", "the newest copy is two days old");

  const first = await project.open(t);
  await project.type(copy);
  assert.deepEqual(stored().slice(0, -1), ["2000-2.tgz", "2000-29.tgz"]);
  assert.equal(await project.type(alert), "");

  await trade(t, first);
  const before = await all(first.export());
  const unit = readFileSync(join(ROOT, "deploy/offsite/drumline-offsite.service"), "utf8");
  await project.type((/^ExecStart=(.*)$/m.exec(unit)?.[1] ?? "").replace("/var/lib/drumline", "."));
  assert.equal(stored().length, 4);
  assert.deepEqual(
    readdirSync(join(project.dir, "tmp")).filter((name) => name.startsWith("offsite")),
    [],
  );
  await first.close();
  rmSync(join(project.dir, "data"), { recursive: true });

  const second = await project.open(t);
  assert.deepEqual(await all(second.export()), []);
  await project.type(printed(BACKUPS, "rclone cat"));
  await checkChecklist(project);
  await second.close();
  assert.deepEqual(await all((await project.open(t)).export()), before);
});

const NO_DUCKDB = spawnSync("duckdb", ["--version"]).status === 0 ? false : "needs duckdb";

test("the sums of a report equal those of the objects", { skip: NO_DUCKDB }, async (t) => {
  const files = {
    "report.sql": printed(REPORTS, "CREATE VIEW"),
    ".duckdbrc": "SET autoinstall_known_extensions = false;\n",
  };
  const project = new Project(await createProject(files));
  const drumline = await project.open(t);
  await trade(t, drumline);
  const output = await project.type(printed(REPORTS, "duckdb -csv"));
  assert.match(readFileSync(join(project.dir, "objects.jsonl"), "utf8"), /"collection":"deliveries"/);

  const orders = await Promise.all(
    (await all(drumline.find(Order, "placed"))).map(({ key }) => drumline.object(Order, key).summary()),
  );
  const paid = orders.filter(({ status }) => status === "paid");
  assert.deepEqual([orders.length, paid.length], [12, 8]);
  const [joined, summed] = [["sku,sold,free"], ["sku,delivered"]];
  for (const sku of Object.keys(DELIVERIES)) {
    const sold = paid.flatMap(({ items }) => items).reduce((sum, [one, count]) => sum + (one === sku ? count : 0), 0);
    const free = await drumline.object(Stock, sku).free();
    joined.push(`${sku},${sold},${free}`);
    summed.push(`${sku},${sold + free}`);
  }
  assert.deepEqual(
    output
      .trim()
      .split(/\r?\n/)
      .filter((line) => /^\w+,/.test(line)),
    [...joined, ...summed],
  );
});
