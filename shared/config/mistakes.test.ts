/** Tests that a mistaken setting is refused, and that an unusual one is not. */
import assert from "node:assert/strict";
import { mkdirSync, writeFileSync } from "node:fs";
import { join, relative } from "node:path";
import { test } from "node:test";
import { tempDir } from "../../test/kit/temp.js";
import { loadConfig } from "./load.js";

function load(text: string, env: Readonly<Record<string, string>> = {}) {
  const data = text.includes("data:") ? {} : { DRUMLINE_DATA: "d" };
  return loadConfig("serve", { flags: {}, env: { ...data, ...env }, file: { path: "d.yaml", text } });
}

test("a setting that would not do what its author wants is refused", () => {
  const cases = [
    ["backupSchedule: 0 3 * * *", /backupSchedule is .* line 1\), but without backupDir no backup is made/],
    ["backupKeep: 3", /without backupDir/],
    ["balanceWindowLength: 2h", /without balanceWindow/],
    ["spareMasters: d:7400", /without masters/],
    ["masters:", /masters in d.yaml, line 1 has no value/],
    ["data: $HOME/shop", /data is "\$HOME\/shop" .* \$HOME is not replaced/],
    ["data: ~ann/shop", /~ann is not replaced/],
    ["walDir: '%TEMP%/wal'", /%TEMP% is not replaced/],
    ["backupDir: /backups/$(POD)", /\$\(POD\) is not replaced/],
    ["labels: zone=$ZONE", /\$ZONE is not replaced/],
    ["labels: zone=a machine=m1", /of zone: it contains another label/],
    ["removeDownAfter: 1M", /removeDownAfter is "1M" .* months or minutes/],
    ["downAfter: 1M", /months or minutes: expected a duration from/],
    ["dataCheckInterval: 3 M", /months or minutes/],
  ] as const;
  for (const [text, message] of cases)
    assert.throws(() => load(text), { code: "DL_ERR_INVALID_CONFIG", message }, text);
  assert.throws(() => load("", { DRUMLINE_DATA: "/d # the big disk" }), { message: /# begins no comment/ });
});

test("unusual values that are no mistake are accepted without a warning", () => {
  const texts = [
    "data: 1M\nbalanceWindow: 0 3 * * *\nbalanceWindowLength: 1H30M",
    "labels: {owner: Ann Lee, rack: 'row #3', size: ~10, query: a=b}",
    "natsUser: $SYS\nnatsPassword: a$b\nnats: nats://u:p$w@n:1",
    "backupDir: /backups\nbackupKeep: 3",
  ];
  for (const text of texts) assert.deepEqual(load(text).warnings, [], text);
});

test("a directory keeps its odd name once it holds data", async () => {
  const odd = join(await tempDir(), "$HOME");
  const data = relative(process.cwd(), odd);
  mkdirSync(odd);
  assert.throws(() => load(`data: ${data}`), { message: /\$HOME is not replaced/ });
  writeFileSync(join(odd, "serve.json"), "{}");
  assert.equal(load(`data: ${data}`).values.data, data);
  assert.equal(load(`data: ${odd}/new`).values.data, `${odd}/new`, "an absolute path may lead through it");
});
