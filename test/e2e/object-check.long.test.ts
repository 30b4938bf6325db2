/** `object check` as a process, on backups of both storages and of the releases. */
import assert from "node:assert/strict";
import { readdirSync, symlinkSync, truncateSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import type { ReleaseDataCheckReport } from "../../nodehost/backups.js";
import { defineObject, type ObjectRecord, objectApp } from "../../nodehost/objects.js";
import { exportUrl } from "../compat/build.js";
import { OFFICE, writeOfficeModule } from "../compat/office-app.js";
import { readRecording, recordings, unpack } from "../compat/pack.js";
import { BackedUp } from "../kit/backups.js";
import { ROOT, tempDir } from "../kit/end-to-end.js";
import { createProject, saveFiles } from "../kit/project.js";
import { Terminals } from "../kit/terminal.js";
import { volume } from "../kit/volume.js";

const OBJECTS = volume(1_000, 100_000);
const ODD_ONE = "order-777";

const Order = defineObject("order", {
  initial: () => ({ price: { euros: 0 } as { euros: number } | null }),
  commands: {
    later: ({ schedule, now }, euros: number) => schedule("rent", now + 86_400_000, "book", euros),
    book(_, _euros: number) {},
  },
});

/** Like many applications it prints and opens something when it is loaded. */
const nextModule = (euros: string, schema: string): string => `
import { defineObject } from "drumline/objects";
console.log("loading");
setInterval(() => {}, 1000);
export const Order = defineObject("order", {
  version: 2,
  initial: () => ({ cents: 0 }),
  migrate: { 2: (old: { price: { euros: number } }) => ({ cents: ${euros} * 100 }) },
  args: { book: [${schema}] },
  commands: { book() {} },
});`;

function* orders(count: number): Iterable<ObjectRecord> {
  for (let i = 0; i < count; i++) {
    const key = `order-${i}`;
    yield { type: "order", key, state: { price: key === ODD_ONE ? null : { euros: i } } };
  }
}

function reportsIn(stdout: string): (ReleaseDataCheckReport & { keyspace: string })[] {
  return stdout
    .trimEnd()
    .split("\n")
    .map((line) => JSON.parse(line));
}

test("object check names the one object whose migration throws, and a timer that the new schema refuses", async (t) => {
  const b = await BackedUp.open(t, { shards: 2, app: objectApp("shop", [Order]) });
  await b.ok("keyspace", "create", "large", "--app", "shop", "--shards", "1", "--voters", "1", "--storage", "disk");
  for (const [keyspace, count] of [
    ["main", OBJECTS],
    ["large", 1_000],
  ] as const) {
    const client = await b.connect(keyspace);
    await client.import(orders(count));
    await client.object(Order, "order-5").later(25);
  }
  const project = await createProject({
    "package.json": { type: "module" },
    "shop.ts": nextModule("old.price.euros", "String"),
    "mended.ts": nextModule("(old.price?.euros ?? 0)", "Number"),
    "quits.mjs": "process.exit(0);",
    "throws.mjs": 'setInterval(() => {}, 1000); throw new Error("no database");',
  });
  await b.ok("backup", "create", "--download", join(project, "saved"));
  const terminals = new Terminals(project);
  const check = (words: string) => terminals.run(`object check ${words} --from saved`);

  const json = await check("./shop.ts --json");
  assert.equal(json.code, 1, json.stderr);
  assert.deepEqual(
    reportsIn(json.stdout).map(({ keyspace, checked, findings }) => {
      return [keyspace, checked, findings.map(({ cause, count, examples }) => [cause, count, examples[0]?.key])];
    }),
    [
      ["large", 1_000],
      ["main", OBJECTS],
    ].map(([keyspace, objects]) => {
      return [
        keyspace,
        { objects, rows: 0, work: 1 },
        [
          ["migrate", 1, ODD_ONE],
          ["arguments", 1, "order-5"],
        ],
      ];
    }),
  );
  const { stdout } = await check("./shop.ts --keyspace large");
  assert.match(
    stdout,
    /^failure: 1 object of order: migrate fails\n {2}order "order-777": TypeError: .*\n +at .*shop\.ts:8:/,
  );
  assert.match(stdout, /\n {2}order "order-5", timer "rent": .*expected string, received number\n.*\n2 failures\n$/);

  const mended = await check("./mended.ts --keyspace large");
  assert.deepEqual([mended.code, mended.stdout.split("\n").at(-2)], [0, "no failures"], mended.stderr);
  for (const [words, code, message] of [
    ["./mended.ts", 2, /no keyspace of app mended: give --keyspace with one of large, main/],
    ["./quits.mjs", 1, /has ended the process/],
    ["./throws.mjs", 1, /DL_ERR_APP_INVALID.*no database/],
    ["kv", 1, /kv exports no objects/],
  ] as const) {
    const answer = await check(words);
    assert.deepEqual([answer.code, answer.stdout], [code, ""], answer.stderr);
    assert.match(answer.stderr, message);
  }
  const shard = join(project, "saved", "shard-1");
  for (const file of readdirSync(shard).filter((name) => !name.endsWith(".json"))) truncateSync(join(shard, file), 200);
  assert.match((await check("./mended.ts --keyspace main")).stderr, /DL_ERR_BACKUP_DAMAGED/);
});

for (const release of recordings()) {
  const { offices } = readRecording(release);
  if (offices === undefined) continue;

  test(`${release}: object check reads the rows and the waiting work in its backup`, async () => {
    const project = await createProject({});
    const top = await tempDir();
    unpack(release, top, [offices.download]);
    symlinkSync(join(top, offices.download), join(project, "saved"));
    writeOfficeModule(project, exportUrl(ROOT, "drumline/objects"));
    saveFiles(project, {
      "next.mjs": `
        import { collection, defineObject } from "drumline/objects";
        export { Registry } from "./${OFFICE}.mjs";
        export const app = "${OFFICE}";
        export const Desk = defineObject("desk", {
          version: 2,
          initial: () => ({}),
          collections: { notes: collection({ migrate: (_, from) => { throw new Error("from " + from); } }), files: collection() },
          args: { happened: [Number] },
          commands: { happened() {} },
        });`,
    });
    const check = (module: string) => new Terminals(project).run(`object check ${module} --from saved --json`);
    const same = await check(`./${OFFICE}.mjs`);
    assert.equal(same.code, 0, same.stdout + same.stderr);
    const reports = reportsIn((await check("./next.mjs")).stdout);
    assert.deepEqual(
      reports.map(({ keyspace }) => keyspace),
      ["disk", "memory"],
    );
    for (const { findings } of reports) {
      assert.deepEqual(
        findings.map(({ kind, name, cause }) => `${kind} ${name} ${cause}`),
        ["effect phone missing", "reply stamped missing", "row notes migrate", "timer happened arguments"],
      );
      assert.equal(findings[2]?.examples[0]?.error, "Error: from 1");
    }
  });
}
