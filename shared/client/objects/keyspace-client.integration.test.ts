/** Tests the client of objects against three masters and hosts whose objects are replaced by a small fake. */

import assert from "node:assert/strict";
import { test } from "node:test";
import { codeIs, Deployment } from "../../../test/kit/deployment.js";
import { oneByOne } from "../../../test/kit/fake-objects.js";
import { eventually, HANG_MS } from "../../../test/kit/wait.js";
import { OpError } from "../../errors.js";
import { defineObject, isRefusal } from "../../objects/define.js";
import type { ObjectAnswer, ObjectCall, ObjectCalls } from "../../objects/port.js";
import { decodeValue, encodeValue } from "../../objects/value.js";
import { MasterClient } from "../index.js";
import { connect } from "./index.js";

const LONG_TIMEOUT = { timeoutMs: HANG_MS };

const Account = defineObject("account", {
  initial: () => ({ balance: 0 }),
  commands: {
    deposit({ state }, amount: number) {
      state.balance += amount;
      return state.balance;
    },
  },
});

/** The objects of all hosts. Applies each call once. */
class Objects {
  readonly balances = new Map<string, number>();
  readonly answers = new Map<string, ObjectAnswer>();
  readonly calls: { readonly host: number; readonly call: ObjectCall }[] = [];
  /** Called before and after a call is applied. If it throws, the call fails with that error. */
  fault: (host: number, when: "before" | "after") => void = () => {};

  of(host: number): ObjectCalls {
    return {
      call: async (call) => {
        this.calls.push({ host, call });
        this.fault(host, "before");
        const id = `${call.id?.client} ${call.id?.number}`;
        const answer = this.answers.get(id) ?? this.#apply(call);
        this.answers.set(id, answer);
        this.fault(host, "after");
        return answer;
      },
      watch: () => assert.fail("not watched"),
      list: async ({ shardId, after = "" }) => {
        const keys = [...this.balances.keys()].filter((key) => key.startsWith(`${shardId} `));
        return keys.map((key) => key.slice(key.indexOf(" ") + 1)).filter((key) => key > after);
      },
    };
  }

  #apply({ shardId, key, args }: ObjectCall): ObjectAnswer {
    const [amount] = decodeValue(args) as [number];
    const balance = (this.balances.get(`${shardId} ${key}`) ?? 0) + amount;
    if (balance < 0) return { value: encodeValue({ balance }, "data"), refusal: "insufficient", index: 1 };
    this.balances.set(`${shardId} ${key}`, balance);
    return { value: encodeValue(balance, "answer"), index: 1 };
  }
}

test("calls of objects reach their shard through any host, and each command is applied once", async (t) => {
  const deployment = await Deployment.open(t, 3);
  const masters = new MasterClient(deployment.members.map(({ apiAddress }) => apiAddress));
  t.after(() => masters.close());
  const objects = new Objects();
  for (const [i, host] of deployment.hosts) host.attachObjects(oneByOne(objects.of(i)));
  const hosts = [...deployment.hosts.values()].map(({ apiAddress }) => apiAddress);
  await assert.rejects(connect(hosts, { timeoutMs: 1000 }), codeIs("DL_ERR_KEYSPACE_NOT_FOUND", /there is none yet/));
  await eventually("the keyspace is accepted", () =>
    masters.createKeyspace("main", { app: "kv", shards: 4, ...LONG_TIMEOUT }),
  );
  await masters.waitForKeyspace("main", LONG_TIMEOUT);

  const drumline = await connect(hosts.slice(0, 1).join(","), LONG_TIMEOUT);
  t.after(() => drumline.close());
  const alice = drumline.object<typeof Account>("account", "alice");
  assert.equal(await alice.deposit(100), 100);
  assert.equal(await Promise.resolve(alice), alice, "an object is no promise");
  await assert.rejects(
    alice.deposit(-500),
    (error) => isRefusal(error, "insufficient") && error.data["balance"] === -400,
  );

  let faults = 0;
  objects.fault = (host, when) => {
    if (when === "before") return;
    faults += 1;
    if (faults <= 2) throw new OpError(faults === 1 ? "DL_ERR_CLOSED" : "DL_ERR_NOT_LEADER", `host ${host}`);
  };
  assert.equal(await alice.deposit(1), 101);
  const attempts = objects.calls.slice(-3).map(({ call }) => call.id);
  assert.deepEqual(attempts, [attempts[0], attempts[0], attempts[0]], "all attempts have one id");
  assert.equal(attempts[0]?.confirmed, 2);
  objects.fault = () => {};

  const keys = Array.from({ length: 20 }, (_, i) => `key ${i}`);
  await Promise.all(keys.map((key) => drumline.object<typeof Account>("account", key).deposit(1)));
  assert.equal(new Set(objects.calls.map(({ call }) => call.shardId)).size, 4, "all shards have objects");
  const found: string[] = [];
  for await (const key of drumline.keys("account", LONG_TIMEOUT)) found.push(key);
  assert.deepEqual(found.sort(), ["alice", ...keys].sort());

  objects.fault = () => {
    throw new OpError("DL_ERR_COMMAND_FAILED", "account.deposit, 1234");
  };
  const before = objects.calls.length;
  await assert.rejects(alice.deposit(1), codeIs("DL_ERR_COMMAND_FAILED", /1234/));
  assert.equal(objects.calls.length, before + 1, "the application's error is not tried elsewhere");
  await assert.rejects(
    connect(hosts, { keyspace: "x", timeoutMs: 2_000 }),
    codeIs("DL_ERR_KEYSPACE_NOT_FOUND", /"x".*main/),
  );

  const gone = new Set(objects.calls.map(({ call }) => call.shardId));
  objects.fault = () => {
    if (gone.has(objects.calls.at(-1)?.call.shardId ?? 0)) throw new OpError("DL_ERR_SHARD_NOT_FOUND");
  };
  const open = assert.rejects(alice.deposit(7), codeIs("DL_ERR_KEYSPACE_NOT_FOUND", /"main" was deleted/));
  await masters.deleteKeyspace("main", { deleteShards: true, ...LONG_TIMEOUT });
  await open;
  await eventually("the name is taken again", () =>
    masters.createKeyspace("main", { app: "kv", shards: 1, ...LONG_TIMEOUT }),
  );
  await eventually("the client knows the new keyspace", () => drumline.keyspace("main"));
  assert.equal(await alice.deposit(7), 7, "a call finds the shard that has its key now");

  await eventually("masters remember keyspaces", async () => (await masters.status(LONG_TIMEOUT)).featureLevel >= 4);
  await masters.createKeyspace("audit", { app: "kv", shards: 1, ...LONG_TIMEOUT });
  await masters.waitForKeyspace("audit", LONG_TIMEOUT);
  // The host knows both keyspaces once a client has found the second.
  (await connect(hosts.slice(0, 1), { keyspace: "audit", ...LONG_TIMEOUT })).close();
  await assert.rejects(
    connect(hosts.slice(0, 1), { ...LONG_TIMEOUT, keyspace: undefined as never }),
    codeIs("DL_ERR_INVALID_ARGUMENT", /keyspace is undefined, expected one of audit, main/),
  );
  const later = await connect(hosts.slice(0, 1), LONG_TIMEOUT);
  t.after(() => later.close());
  assert.equal(await later.object<typeof Account>("account", "alice").deposit(1), 8, "a new client keeps main");
  drumline.close();
  await assert.rejects(alice.deposit(1), codeIs("DL_ERR_CLOSED"));
});

test("an address without a port is rejected immediately", async () => {
  await assert.rejects(connect("127.0.0.1:7501, here"), codeIs("DL_ERR_INVALID_ADDRESS", /"here"/));
  await assert.rejects(connect(""), codeIs("DL_ERR_INVALID_ARGUMENT", /no address/));
});
