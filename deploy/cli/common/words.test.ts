/** Tests how names of shards and hosts are resolved, and that errors quote the wrong word. */

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { Access } from "../../../shared/access/index.js";
import { type ErrorCode, OpError } from "../../../shared/errors.js";
import { MASTER_SERVICE } from "../../../shared/wire/index.js";
import { fakeMasters } from "../../../test/kit/fake-masters.js";
import { runCommand } from "../../../test/kit/run-command.js";
import { parseMembersFlag } from "../admin/data.js";
import { kvValueToJsonFields, readValueArgument, writeKv } from "../admin/kv.js";
import { listShards } from "../admin/shard.js";
import { showOperations } from "../admin/show.js";
import { createHostNameOrFullIdReplacer, createHostNameOrShortIdReplacer } from "./host-names.js";
import { Output } from "./output.js";
import { parseDurationArgumentMs, parseIdArgument, resolveHostArgumentsToIds } from "./words.js";

const SHARDS = [
  { shardId: 1, name: "" },
  { shardId: 2, name: "orders" },
];
const A = "e5cebd43-0000-4000-8000-00000000000a";
const B = "e5cebd99-0000-4000-8000-00000000000b";
const HOSTS = [
  { hostId: A, raftAddress: "db1:7500", state: "up", labels: { name: "web-1" } },
  { hostId: B, raftAddress: "db2:7500", state: "down" },
  { hostId: "12345678-0000-4000-8000-00000000000c", raftAddress: "db2:7500", state: "up" },
];

/** The masters' list of shards with this name. */
const named = (request: object) => ({ shards: SHARDS.filter((s) => "name" in request && s.name === request.name) });

const answer = (method: unknown, request: object) =>
  method === MASTER_SERVICE.listHosts ? { hosts: HOSTS } : named(request);

const refused = (code: ErrorCode, text: RegExp) => (error: unknown) => {
  assert.ok(error instanceof OpError && error.code === code, String(error));
  assert.match(error.message, text);
  return true;
};

test("a shard is given by id or name; an empty text is refused", async (t) => {
  const admin = fakeMasters(t, answer);
  assert.deepEqual([await admin.shardId("7"), await admin.shardId(" orders ")], [7, 2]);
  for (const word of ["", "  "]) {
    await assert.rejects(admin.shardId(word), refused("DL_ERR_INVALID_ARGUMENT", /shard is " *", expected an id or a/));
  }
  await assert.rejects(admin.shardId("order"), refused("DL_ERR_SHARD_NOT_FOUND", /"order", see drumline shard list/));
});

test("a host is given by its id, the beginning of its id, or an address, also as tables print it", async (t) => {
  const admin = fakeMasters(t, answer);
  const words = [A, "e5cebd43", "E5CEBD43", "3@e5cebd43", "e5cebd43…", "{e5cebd43},", "db1:7500", "web-1"];
  assert.deepEqual(
    await resolveHostArgumentsToIds(admin, words),
    words.map(() => A),
  );
  await assert.rejects(resolveHostArgumentsToIds(admin, [""]), refused("DL_ERR_INVALID_ARGUMENT", /host is ""/));
  await assert.rejects(resolveHostArgumentsToIds(admin, ["nonsense"]), refused("DL_ERR_HOST_NOT_FOUND", /"nonsense"/));
  await assert.rejects(
    resolveHostArgumentsToIds(admin, ["e5cebd"]),
    refused("DL_ERR_INVALID_ARGUMENT", /db1:7500, up.* and .*db2:7500, down/),
  );
  await assert.rejects(resolveHostArgumentsToIds(admin, ["db2:7500"]), refused("DL_ERR_INVALID_ARGUMENT", /12345678/));
});

test("a machine stands for all its hosts, by label or by host name", async (t) => {
  const rows = [
    { hostId: A, raftAddress: "10.0.0.1:7500", labels: { machine: "db1" }, state: "up" },
    { hostId: B, raftAddress: "10.0.0.1:7510", labels: { machine: "db1" }, state: "down" },
    { hostId: "12345678-0000-4000-8000-00000000000c", raftAddress: "db2:7500", state: "up" },
    { hostId: "22345678-0000-4000-8000-00000000000c", raftAddress: "db2:7500", state: "removed" },
  ];
  const masters = fakeMasters(t, () => ({ hosts: rows }));
  assert.deepEqual(await resolveHostArgumentsToIds(masters, [], "db1"), [A, B]);
  assert.deepEqual(await resolveHostArgumentsToIds(masters, [B], "db1"), [B, A]);
  assert.deepEqual(await resolveHostArgumentsToIds(masters, [], "db2"), [rows[2]?.hostId]);
  await assert.rejects(
    resolveHostArgumentsToIds(masters, [], "db3"),
    refused("DL_ERR_HOST_NOT_FOUND", /"db3", there are: db1, db2/),
  );
  await assert.rejects(resolveHostArgumentsToIds(masters, []), refused("DL_ERR_INVALID_ARGUMENT", /--machine/));
});

/** Fake masters that record requests and return empty results. */
function asked(t: TestContext, app = "kv") {
  const requests: object[] = [];
  const call = (method: unknown, request: object) => {
    if (method === MASTER_SERVICE.listHosts) return { hosts: HOSTS };
    if ("name" in request) return named(request);
    requests.push(request);
    return { ...request, app, shards: [], operations: [], revision: 1, nextShardId: 0 };
  };
  return { requests, admin: fakeMasters(t, call) };
}

class Silent extends Output {
  override line(): void {}
}

test("tables show hosts by name, or by the beginning of their id", () => {
  const named = createHostNameOrShortIdReplacer([{ hostId: A, labels: { name: "web-1" } }, { hostId: B }]);
  assert.equal(named(`moves from ${A} to ${B}: x`), "moves from web-1 to e5cebd99: x");
  assert.equal(named("shard 5, 12345678-1234"), "shard 5, 12345678-1234");
});

test("sentences keep the id of a host without a name, and of hosts that share one", () => {
  const web = { hostId: A, labels: { name: "web-1" } };
  assert.equal(createHostNameOrFullIdReplacer([web, { hostId: B }])(`${A} and ${B}`), `web-1 and ${B}`);
  assert.equal(createHostNameOrFullIdReplacer([web, { ...web, hostId: B }])(A), A);
});

const silent = new Silent(false);

test("lists accept hosts and shards in every form, and refuse unknown ones", async (t) => {
  const { admin: masters, requests } = asked(t);
  await runCommand(listShards, { output: silent, admin: masters }, [], { host: "e5cebd43" });
  await runCommand(showOperations, { output: silent, admin: masters }, [], { shard: "orders", all: true });
  assert.deepEqual(requests, [
    { unhealthyOnly: false, hostId: A, afterShardId: 0 },
    { includeFinished: true, shardId: 2 },
  ]);
  const unknownHost = runCommand(listShards, { output: silent, admin: masters }, [], { host: "nonsense" });
  await assert.rejects(unknownHost, refused("DL_ERR_HOST_NOT_FOUND", /"nonsense"/));
  const unknownShard = runCommand(showOperations, { output: silent, admin: masters }, [], { shard: "order" });
  await assert.rejects(unknownShard, refused("DL_ERR_SHARD_NOT_FOUND", /"order"/));
  assert.equal(requests.length, 2);
});

test("kv refuses to write into a shard of another app", async (t) => {
  const { admin: masters, requests } = asked(t, "queue");
  const call = { output: silent, admin: masters, access: new Access({}), configPath: undefined, timeoutMs: 1 };
  const expected = refused("DL_ERR_INVALID_ARGUMENT", /shard 2 runs the app queue, expected kv or kv-disk/);
  await assert.rejects(writeKv(call, { verb: "put", shard: "orders", key: "a", value: "b" }), expected);
  assert.deepEqual(requests, [{ shardId: 2 }], "no host was looked for");
});

test("numbers and durations are read strictly", () => {
  assert.deepEqual(
    [parseIdArgument("replica", "12345678901"), parseDurationArgumentMs("for", "1h 30m")],
    [12_345_678_901, 5_400_000],
  );
  for (const word of ["", "x", "1e3", "-1", "9".repeat(20)]) {
    assert.throws(() => parseIdArgument("replica", word), refused("DL_ERR_INVALID_ARGUMENT", /replica is /));
  }
});

test("members of an import are distinct replicas with addresses", () => {
  assert.deepEqual(
    [...parseMembersFlag("5=a:1, 6=[::1]:2,")],
    [
      [5, "a:1"],
      [6, "[::1]:2"],
    ],
  );
  assert.deepEqual([...parseMembersFlag(`5=${A.toUpperCase()}`)], [[5, A]]);
  for (const text of ["", "5", "5=a:1;6=b:2", "5=a:1 6=b:2", "5=a:1,5=b:1", "5=127.0.0.1", "5=a:1=b:2", "x=a:1"]) {
    assert.throws(() => parseMembersFlag(text), refused("DL_ERR_INVALID_ARGUMENT", /members /), text);
  }
});

test("values of the command line and of files are bytes; JSON marks values that are not text", () => {
  assert.deepEqual(readValueArgument({ verb: "put", value: "ü" }), new Uint8Array([0xc3, 0xbc]));
  assert.throws(
    () => readValueArgument({ verb: "put", value: undefined }),
    refused("DL_ERR_INVALID_ARGUMENT", /--file/),
  );
  assert.throws(
    () => readValueArgument({ verb: "put", value: "a", file: "b" }),
    refused("DL_ERR_INVALID_ARGUMENT", /both/),
  );
  assert.deepEqual(kvValueToJsonFields(new Uint8Array([0xef, 0xbb, 0xbf, 0x61])), { value: "\ufeffa" });
  assert.deepEqual(kvValueToJsonFields(new Uint8Array([0xff, 0xfe])), { value: null, valueBase64: "//4=" });
});
