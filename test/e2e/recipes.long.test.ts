/**
 * Runs the recipes for offsite backups, for undoing a mistake and for reports as the manual prints them, on the shop
 * example in one process. The offsite backup from Kubernetes runs in test/faults/processes/kubernetes.root.test.ts.
 */
import assert from "node:assert/strict";
import { execFile, spawnSync } from "node:child_process";
import { mkdirSync, readdirSync, readFileSync, rmSync, symlinkSync, utimesSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { promisify } from "node:util";
import { childEnvironment } from "../../deploy/cli/local/drumline-process.js";
import { writeServeFile } from "../../deploy/server/directory.js";
import { type OpenDeployment, open } from "../../deploy/server/index.js";
import { listen } from "../../examples/deployment.js";
import { Order, Stock } from "../../examples/shop/objects.js";
import { PaymentsStandIn } from "../../examples/shop/payments-stand-in.js";
import { skipWithoutRclone, startBucket } from "../kit/bucket.js";
import { all } from "../kit/data-model.js";
import { DRUMLINE, ROOT } from "../kit/end-to-end.js";
import { createProject } from "../kit/project.js";
import { printed } from "../kit/recipes.js";
import { eventually, HANG_MS } from "../kit/wait.js";

const BACKUPS = "docs/operate/backups.md";
const RECOVERY = "docs/operate/recovery.md";
const REPORTS = "docs/operate/export-import.md";
/** Starts faster than npx, and never asks a registry. */
const NPX = 'npx() { PATH="node_modules/.bin:$PATH" "$@"; }';
const NO_RCLONE = skipWithoutRclone();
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

  async open(t: TestContext, deploymentId?: number): Promise<OpenDeployment> {
    if (deploymentId !== undefined) {
      mkdirSync(join(this.dir, "data"));
      await writeServeFile(join(this.dir, "data"), { deploymentId, mode: "single" });
    }
    const drumline = await open({
      objects: [Order, Stock],
      data: join(this.dir, "data"),
      shards: 3,
      timeoutMs: HANG_MS,
    });
    t.after(() => drumline.close());
    return drumline;
  }

  /** As in a terminal, the shell continues after a command that fails. */
  async type(commands: string): Promise<string> {
    const options = { cwd: this.dir, env: this.env, timeout: HANG_MS };
    return (await promisify(execFile)("sh", ["-c", `${NPX}\n${commands}`], options)).stdout;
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
  const page = readFileSync(join(ROOT, "docs/operate/production.md"), "utf8");
  const commands = page.split("\n## Before you go live\n")[1]?.match(/npx drumline [^`]+/g) ?? [];
  assert.ok(commands.length > 1);
  for (const command of commands.slice(1)) {
    await project.type(/config print|object check/.test(command) ? command : `${command} --master ./data`);
  }
}

/** A project with offsite.sh, and its bucket. */
async function withBucket(t: TestContext) {
  const bucket = await startBucket(t);
  const project = new Project(await createProject({ "offsite.sh": printed(BACKUPS, "rclone copyto") }));
  project.env["RCLONE_CONFIG"] = bucket.config;
  symlinkSync(project.dir, join(project.dir, "shop"));
  const stored = (): string[] => readdirSync(bucket.directory).filter((name) => name.endsWith(".tgz"));
  const age = async (name: string, days: number): Promise<void> => {
    const time = new Date(Date.now() - days * DAY_MS);
    await project.type(`rclone touch --timestamp ${time.toISOString().slice(0, 19)} offsite:shop-backups/${name}`);
    utimesSync(join(bucket.directory, name), time, time);
    assert.ok(!(await project.type("rclone lsf --max-age 1d offsite:shop-backups")).includes(name));
  };
  return { project, directory: bucket.directory, stored: () => stored().sort(), age };
}

test("an offsite backup is kept for 30 days, and an alert fires when the newest one is too old", {
  skip: NO_RCLONE,
}, async (t) => {
  const { project, directory, stored, age } = await withBucket(t);
  const [copy, alert] = [cronCommand("sh offsite.sh"), cronCommand("--max-age 26h")];
  assert.notEqual(await project.type(alert), "", "the bucket is empty");
  const drumline = await project.open(t);
  await project.type(copy);
  assert.equal(await project.type(alert), "");
  const [first = ""] = stored();
  const [expired, kept] = [first.replace(/^\d{4}/, "2000"), first.replace(/^\d{4}/, "2001")];
  for (const name of [expired, kept]) writeFileSync(join(directory, name), "");
  await age(expired, 31);
  await age(kept, 29);
  await age(first, 2);
  assert.notEqual(await project.type(alert), "", "the newest copy is two days old");

  await assert.rejects(project.type(copy.replace("./data", "./nowhere")));
  assert.deepEqual(stored(), [expired, kept, first], "a backup that fails removes nothing");

  const [owner = ""] = readdirSync(directory).sort();
  assert.match(owner, /^0-owner-\d+$/, "it sorts before the copies");
  // The marker as the recipe of 0.6 has left it.
  rmSync(join(directory, owner));
  writeFileSync(join(directory, owner.slice(2)), "");

  const unit = readFileSync(join(ROOT, "deploy/offsite/drumline-offsite.service"), "utf8");
  await project.type((/^ExecStart=(.*)$/m.exec(unit)?.[1] ?? "").replace("/var/lib/drumline", "."));
  const after = stored();
  assert.deepEqual(after.slice(0, -1), [kept, first]);
  assert.deepEqual(readdirSync(directory).sort(), [owner, ...after]);
  assert.equal(await project.type(alert), "");

  await project.type("npx drumline keyspace delete main --shards --yes --master ./data");
  await assert.rejects(project.type(copy), /the deployment has no shards/);
  assert.deepEqual(stored(), after);

  await project.type("npx drumline keyspace create main --app main --shards 1 --voters 1 --wait --master ./data");
  await project.type(copy);
  const ofNamesake = stored().at(-1) ?? "";
  for (const name of stored()) await age(name, 31);
  await project.type(copy);
  assert.deepEqual(stored().slice(0, -1), after, `only ${ofNamesake} is of the new keyspace`);
  assert.deepEqual(
    readdirSync(join(project.dir, "tmp")).filter((name) => name.startsWith("offsite")),
    [],
  );
  await drumline.close();
});

test("a machine that comes back empty leaves the bucket alone until it is restored", { skip: NO_RCLONE }, async (t) => {
  const { project, directory, stored, age } = await withBucket(t);
  const [copy, restore] = [cronCommand("sh offsite.sh"), printed(BACKUPS, "rclone cat")];
  await assert.rejects(project.type(restore), /the bucket is empty/);
  // Both deployments have the same id, as if it were in the configuration.
  const first = await project.open(t, 77);
  await trade(t, first);
  const before = await all(first.export(undefined, { force: true }));
  await project.type(copy);
  const [good = ""] = stored();
  await age(good, 31);
  await first.close();
  rmSync(join(project.dir, "data"), { recursive: true });

  const second = await project.open(t, 77);
  await assert.rejects(project.type(copy), /belongs to another deployment/);
  assert.deepEqual(stored(), [good]);

  await project.type(`tar xzf "${join(directory, good)}"`);
  writeFileSync(join(directory, "9999.tgz"), "not an archive");
  await assert.rejects(project.type(restore), /tar:/);
  assert.deepEqual(
    await all(second.export(undefined, { force: true })),
    [],
    "./backup is not restored in the place of a damaged copy",
  );
  await assert.rejects(project.type(copy), /belongs to another deployment/);
  rmSync(join(directory, "9999.tgz"));

  await project.type(restore);
  await project.type(copy);
  assert.deepEqual(stored().slice(0, -1), [good], "the new deployment keeps the copies of the old one");
  await assert.rejects(project.type(restore), /nothing is lost|exists/);
  await checkChecklist(project);
  await second.close();
  assert.deepEqual(await all((await project.open(t)).export(undefined, { force: true })), before);
});

test("the recipes that undo a mistake change nothing once their restored keyspace is gone", async (t) => {
  const project = new Project(await createProject({}));
  project.env["DRUMLINE_MASTER"] = "./data";
  const drumline = await project.open(t);
  await trade(t, drumline);
  await project.type(printed(BACKUPS, "backup verify"));
  const exported = () => project.type("npx drumline object export main");
  const before = await exported();
  const promote = /`(npx drumline keyspace promote .*?)`/.exec(readFileSync(join(ROOT, RECOVERY), "utf8"))?.[1];
  for (const recipe of [printed(RECOVERY, "object import"), promote ?? assert.fail("the page promotes nothing")]) {
    await project.type(`echo '{"type":"order","key":"o-1","state":{}}' > wrong.jsonl`);
    await project.type("npx drumline object import main wrong.jsonl --replace --drop-rows --drop-work");
    assert.notEqual(await exported(), before);
    await project.type(printed(RECOVERY, "--as yesterday"));
    if (recipe === promote) await project.type("npx drumline keyspace delete main --yes");
    await project.type(recipe);
    assert.equal(await exported(), before);
    await assert.rejects(project.type(recipe), /DL_ERR_KEYSPACE_NOT_FOUND/);
    assert.equal(await exported(), before);
  }
});

const NO_DUCKDB = spawnSync("duckdb", ["--version"]).status === 0 ? false : "needs duckdb";

test("each run of a report has the current sums of the objects", { skip: NO_DUCKDB }, async (t) => {
  const files = {
    "report.sql": printed(REPORTS, "CREATE VIEW"),
    ".duckdbrc": "SET autoinstall_known_extensions = false;\n",
  };
  const project = new Project(await createProject(files));
  const drumline = await project.open(t);
  await trade(t, drumline);
  const report = printed(REPORTS, "duckdb -csv");
  const earlier = await project.type(report);
  await drumline.object(Stock, "tea").supply(5, 250);
  // Half of an emoji, and a text that only looks like one in JSON.
  const notes = ["\u{1F375}".slice(0, 1), "\\ud83c"];
  // Without `version`, the import would add the fields of `initial`, and the index would list this order.
  await drumline.import([{ type: "order", key: "odd", version: 1, state: { notes } }]);
  const output = await project.type(report);
  assert.notEqual(output, earlier);
  assert.match(readFileSync(join(project.dir, "objects.jsonl"), "utf8"), /"notes":\["","\\\\ud83c"\]/);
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

  await drumline.close();
  await assert.rejects(project.type(report), { stdout: "" }, "a backup that fails prints no old figures");
  rmSync(join(project.dir, "data"), { recursive: true });
  await project.open(t);
  assert.doesNotMatch(await project.type(report), /^tea,/m);
});

test("a client runs as an ES module of esbuild, with the banner of the manual", async (t) => {
  const client = `import { connect } from "drumline/objects";
    const drumline = await connect(process.argv[2], { timeoutMs: ${HANG_MS} });
    console.log(await drumline.object("stock", "tea").free());
    drumline.close();`;
  const project = new Project(await createProject({ "client.mjs": client }));
  const { addresses } = await project.open(t);
  const banner = /--banner:js=".*"/.exec(readFileSync(join(ROOT, "docs/objects/frameworks.md"), "utf8"))?.[0];
  const esbuild = join(ROOT, "node_modules/.bin/esbuild");
  await project.type(`"${esbuild}" client.mjs --bundle --platform=node --format=esm ${banner} --outfile=bundle.mjs`);
  assert.equal(await project.type(`node bundle.mjs "${addresses.api}"`), "0\n");
});
