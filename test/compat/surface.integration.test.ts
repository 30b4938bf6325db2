/**
 * Programs written for the previous release must keep working: the product still offers everything in its
 * `surface.json`, which record.mjs creates.
 */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";
import { ROOT } from "../repo/scan.js";
import { compareSurfaces, type Surface } from "./compare.js";
import { PREVIOUS } from "./old-build.js";

/** The removals and changes that this version makes on purpose. The changelog has a line for each. */
const ON_PURPOSE: readonly RegExp[] = [/^LeaderContext\.watch( is required|: undefined is removed)$/];

const old: Surface = JSON.parse(readFileSync(join(ROOT, "test/compat", PREVIOUS, "surface.json"), "utf8"));

test("everything that the previous release offered still exists", async () => {
  const options = { cwd: ROOT, maxBuffer: 2 ** 26 };
  const { stdout } = await promisify(execFile)(process.execPath, ["test/compat/record.mjs", "."], options);
  const differences = compareSurfaces(old, JSON.parse(stdout));
  assert.deepEqual(
    differences.filter((line) => !ON_PURPOSE.some((pattern) => pattern.test(line))),
    [],
  );
});

test("a change to the parameter of defineObject is a break, also in a type that the parameter names", () => {
  for (const [from, to] of [
    [/^(function defineObject.*readonly collections)\?/, "$1"],
    [/^(function defineObject.*readonly) internal\?/, "$1 hidden?"],
    [/^type Synchronous = .*/, "type Synchronous = never"],
    [/^type Migration = .*/, "type Migration = never"],
  ] as const) {
    const api = old.api.map((line) => line.replace(from, to));
    assert.notDeepEqual(compareSurfaces(old, { ...old, api }), [], `${from}`);
  }
});

/** Compares the record with a copy in which one text is replaced. */
function changed(part: keyof Surface, from: string | RegExp, to: string): string[] {
  const text = JSON.stringify(old[part], undefined, 2);
  const other = text.replace(from, to);
  assert.notEqual(other, text, `${part} has no ${from}`);
  return compareSurfaces(old, { ...old, [part]: JSON.parse(other) });
}

test("removed names are reported", () => {
  const line = (name: string): RegExp => new RegExp(`\\n *"${name}": .*`);
  assert.deepEqual(changed("commands", line("drumline shard create --voters"), ""), [
    "drumline shard create --voters is removed",
  ]);
  assert.deepEqual(changed("proto", line("field drumline.v1.ProposeRequest.shard_id"), ""), [
    "field drumline.v1.ProposeRequest.shard_id is removed",
  ]);
  assert.deepEqual(changed("proto", line("rpc drumline.v1.NodeHost/Read"), ""), [
    "rpc drumline.v1.NodeHost/Read is removed",
  ]);
  assert.deepEqual(changed("metrics", line("drumline_replicas"), ""), ["drumline_replicas is removed"]);
  assert.deepEqual(changed("settings", line("nodehost region"), ""), ["nodehost region is removed"]);
  assert.deepEqual(changed("errors", line("DL_ERR_TIMEOUT"), ""), ["DL_ERR_TIMEOUT is removed"]);
  assert.deepEqual(changed("api", /\n *" {2}leaseRead\?: .*/, ""), ["ReplicaConfig.leaseRead is removed"]);
  assert.deepEqual(changed("api", /"interface CallOptions"/, '"interface Other"'), [
    "CallOptions is not exported by drumline",
  ]);
});

test("narrowed and changed types are reported", () => {
  assert.deepEqual(changed("commands", '"drumline shard list --host": "<>"', '"drumline shard list --host": ""'), [
    'drumline shard list --host is "", was "<>"',
  ]);
  assert.deepEqual(changed("commands", '"drumline status": ""', '"drumline status": "<>"'), [
    'drumline status is "<>", was ""',
  ]);
  assert.deepEqual(
    changed("commands", '"drumline status": ""', '"drumline status": "", "drumline status --a": "must be given"'),
    ["drumline status --a is required"],
  );
  assert.deepEqual(changed("proto", /(field drumline.v1.ProposeRequest.shard_id.*) = 1/, "$1 = 9"), [
    'field drumline.v1.ProposeRequest.shard_id is "uint64 = 9", was "uint64 = 1"',
  ]);
  assert.deepEqual(changed("metrics", '"drumline_replicas": "gauge"', '"drumline_replicas": "counter"'), [
    'drumline_replicas is "counter", was "gauge"',
  ]);
  assert.deepEqual(changed("api", "electionTicks?:", "electionTicks:"), ["ReloadableConfig.electionTicks is required"]);
  assert.deepEqual(changed("api", "  commit: number", "  commit: number | undefined"), [
    "ClusterInfo.commit: may also be undefined",
  ]);
  assert.deepEqual(changed("api", /(syncRead\(shardId: .*undefined)\)/, "$1, level: string)"), [
    "NodeHost.syncRead(level) is required",
  ]);
});

test("a record does not differ from itself", () => {
  assert.deepEqual(compareSurfaces(old, old), []);
});

test("additions and wider types are accepted", () => {
  assert.deepEqual(changed("commands", '"drumline shard show": "<>"', '"drumline shard show": "[…]"'), []);
  assert.deepEqual(changed("errors", "{", '{ "OTHER": "",'), []);
  assert.deepEqual(changed("api", "interface CallOptions", 'interface CallOptions", "  retries?: number'), []);
  assert.deepEqual(changed("api", /function exportedIds\(\w+: string/, "$& | URL"), []);
  assert.deepEqual(changed("api", /("type Role = .*)",/, '$1 | \\"other\\"",'), []);
});
