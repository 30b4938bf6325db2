/** `drumline init` and `drumline config print`: what they write and show is what processes accept. */

import assert from "node:assert/strict";
import { existsSync, statSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { tempDir } from "../../../test/kit/temp.js";
import { Output } from "../common/output.js";
import { parseFlags } from "../flags/flag.js";
import { INIT } from "../flags/local.js";
import { runConfigPrint } from "./config-print.js";
import { runInit } from "./init.js";

class Recorded extends Output {
  readonly objects: object[] = [];

  override object(value: object): void {
    this.objects.push(value);
  }
}

const MASTERS = "7400,7410,7420";

test("init refuses values that masters and hosts would refuse, and then writes no file", async () => {
  const path = join(await tempDir(), "drumline.yaml");
  const nats = "nats://127.0.0.1:4222";
  for (const [flags, expected] of [
    [{ nats, downAfter: "1s" }, /downAfter is "1s".*expected a duration from 2s to 1d/],
    [{ nats, downAfter: "2d" }, /downAfter is "2d"/],
    [{ nats: "nats://a:99999" }, /nats is .*expected nats:\/\/host:port/],
  ] as const) {
    const init = () => runInit(new Recorded(true), parseFlags(INIT, { masters: MASTERS, ...flags }), path);
    assert.throws(init, { code: "DL_ERR_INVALID_CONFIG", message: expected });
    assert.equal(existsSync(path), false);
  }
});

test("init hides a password from other users and from its output", async () => {
  const path = join(await tempDir(), "drumline.yaml");
  const output = new Recorded(true);
  runInit(output, parseFlags(INIT, { masters: MASTERS, nats: "nats://me:hunter2@a:4222" }), path);
  assert.equal(statSync(path).mode & 0o777, 0o600);
  assert.equal(output.objects.length, 1);
  assert.doesNotMatch(JSON.stringify(output.objects), /hunter2/);
});

test("config print refuses the same schedules as a master", async () => {
  const print = async (flags: object) => {
    const output = new Recorded(true);
    await runConfigPrint(output, "master", { deploymentId: "5", ...flags }, undefined);
    return output.objects.length;
  };
  assert.equal(await print({ backupDir: "/b", backupSchedule: "0 3 * * *" }), 1);
  await assert.rejects(print({ backupDir: "/b", backupSchedule: "0 25 * * *" }), { message: /backupSchedule/ });
  await assert.rejects(print({ balanceWindow: "nightly" }), { message: /balanceWindow/ });
});

test("init counts a single master in the singular", async (t) => {
  const output = new Recorded(false);
  const line = t.mock.method(output, "line", () => {});
  runInit(
    output,
    parseFlags(INIT, { masters: "7400", nats: "nats://127.0.0.1:4222" }),
    join(await tempDir(), "drumline.yaml"),
  );
  assert.match(line.mock.calls[0]?.arguments[0] ?? "", /, 1 master \(/);
});
