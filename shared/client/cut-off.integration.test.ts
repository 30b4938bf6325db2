/** A client that cannot reach the hosts of a shard. The tests wait for real silences, so they run side by side. */

import assert from "node:assert/strict";
import { after, describe, it, type TestContext } from "node:test";
import { Metadata } from "@grpc/grpc-js";
import { FORWARDED_METADATA_KEY } from "../../nodehost/grpc/call-forwarder.js";
import { KvClient } from "../../nodehost/kv.js";
import { collection, defineObject } from "../../nodehost/objects.js";
import { TestCa } from "../../test/kit/certificates.js";
import { CutHosts, OBJECT_SHARD } from "../../test/kit/cut-hosts.js";
import { oneByOne } from "../../test/kit/fake-objects.js";
import { kvPut, SHARD } from "../../test/kit/hosts.js";
import { eventually, HANG_MS, insist } from "../../test/kit/wait.js";
import { Access, type ClientAccess } from "../access/index.js";
import { encodeShardOperationCall } from "../objects/operations.js";
import { type ObjectCall, ON_BEHALF_TYPE_PREFIX } from "../objects/port.js";
import { decodeValue, encodeValue } from "../objects/value.js";
import { decodeWatchAnswer, encodeWatchQuery } from "../objects/watch-codec.js";
import { HostCallSender } from "./hosts/call-sender.js";
import { MonitoredHostConnection } from "./hosts/monitored-connection.js";
import { HostClient, ShardClient } from "./index.js";
import { KeyspaceConnections } from "./objects/keyspace-connections.js";

const LONG_TIMEOUT = { timeoutMs: HANG_MS };
const ca = new TestCa();
after(() => ca.remove());

const Room = defineObject("room", {
  initial: () => ({ count: 0 }),
  collections: { lines: collection<number>({ follow: true }) },
  authorize: (caller, _key, name) => name !== "keys" || caller !== "eve",
  commands: {
    add({ state, collections }) {
      collections.lines.append(++state.count);
      return state.count;
    },
  },
  queries: { count: ({ state }) => state.count, me: ({ caller }) => caller },
});
const ME: ObjectCall = { shardId: OBJECT_SHARD, type: "room", key: "k", name: "me", args: encodeValue([], "") };

function closing<T extends { close(): void }>(t: TestContext, client: T): T {
  t.after(() => client.close());
  return client;
}

function certificateOf(name: string, role = "data"): ClientAccess {
  return { tls: ca.issue(`${name}-${role}`, { usage: "clientAuth", subject: `/OU=drumline-${role}/CN=${name}` }) };
}

/** Hosts that fall silent for everybody when they get a call of an object. Returns those that got one. */
function hangAtCalls({ hosts, fronts }: CutHosts): Set<number> {
  const asked = new Set<number>();
  for (const [i, front] of fronts.entries()) {
    const call = (): Promise<never> => {
      asked.add(i);
      front.cut("all");
      return new Promise(() => {});
    };
    hosts
      .host(i)
      .attachObjects(
        oneByOne({ call, list: () => assert.fail("not listed"), watch: () => assert.fail("not watched") }),
      );
  }
  return asked;
}

describe("a client that is cut off", { concurrency: true }, () => {
  const mutualTls = ca.issue("host");

  for (const isSecure of [false, true]) {
    it(`needs only one host, which has no replica, ${isSecure ? "with" : "without"} certificates`, async (t) => {
      const world = await CutHosts.open(t, Room, isSecure ? { mutualTls } : {});
      const registry = await world.registry(isSecure ? certificateOf("ann") : {});
      const settings = { keyspace: "main", timeoutMs: HANG_MS, isNamed: isSecure };
      const connections = closing(t, new KeyspaceConnections(registry, new ShardClient(registry), settings));
      const shards = closing(t, new ShardClient(registry));
      const drumline = await connections.mainClient();
      const room = drumline.object(Room, "k");
      const counts = room.watch("count")[Symbol.asyncIterator]();
      const lines = drumline.follow(Room, "k", "lines")[Symbol.asyncIterator]();
      const session = await shards.withSession(SHARD, LONG_TIMEOUT);
      assert.deepEqual([await room.add(), (await counts.next()).value, (await lines.next()).value?.value], [1, 1, 1]);

      for (const front of world.fronts) front.cut("clients");
      const [count] = await Promise.all([room.add(), session.propose(kvPut("a", "1"), LONG_TIMEOUT)]);
      assert.deepEqual([count, (await counts.next()).value, (await lines.next()).value?.value], [2, 2, 2]);
      assert.equal(await room.me(), isSecure ? "ann" : undefined);
      for await (const key of drumline.keys(Room)) assert.equal(key, "k");
      await shards.propose(SHARD, kvPut("b", "2"), LONG_TIMEOUT);
      assert.equal(await new KvClient(shards, SHARD).getText("a", LONG_TIMEOUT), "1");
      assert.match(world.outsider.writeHealthMetrics(), /^drumline_forwarded_calls_total [1-9]/m);

      for (const front of world.fronts) front.cut("nobody");
      await world.outsider.close();
      assert.equal(await room.add(), 3, "the attempts that were held back have added nothing");
    });
  }

  it("gains no right through the host that forwards", async (t) => {
    const world = await CutHosts.open(t, Room, { mutualTls });
    const { address } = world.front(0);
    const clientOf = (access: ClientAccess) => closing(t, new HostClient(world.outsider.apiAddress, access));
    const [eve, web] = [clientOf(certificateOf("eve")), clientOf(certificateOf("site", "web"))];
    // The forwarder refuses a call if its stream for that caller takes long to open, and `HostClient` repeats nothing.
    const answerOf = async (client: HostClient, call: ObjectCall): Promise<unknown> =>
      decodeValue((await insist(() => client.callObject(call, LONG_TIMEOUT, address))).value);
    const watched = async (client: HostClient, call: ObjectCall): Promise<unknown> => {
      for await (const { value, index } of client.watch(OBJECT_SHARD, encodeWatchQuery(call), LONG_TIMEOUT)) {
        return decodeValue(decodeWatchAnswer(value, index).value);
      }
      return assert.fail("no value");
    };
    const denied = { code: "DL_ERR_PERMISSION_DENIED" };
    const ofPage = { ...ME, type: `${ON_BEHALF_TYPE_PREFIX}room`, caller: "ann" };
    for (const ask of [answerOf, watched]) {
      assert.equal(await eventually("an answer", () => ask(eve, { ...ME, caller: "ann" })), "eve");
      assert.equal(await ask(web, ofPage), "ann");
      await assert.rejects(ask(eve, ofPage), denied);
      assert.equal(await ask(clientOf({ tls: mutualTls }), { ...ME, caller: "bob" }), "bob", "as the HTTP port calls");
    }
    await assert.rejects(answerOf(web, { ...ofPage, name: "add" }), /over HTTP without schemas/);
    await assert.rejects(answerOf(eve, encodeShardOperationCall(OBJECT_SHARD, "status", undefined)), denied);
    const keysOf = (client: HostClient) =>
      insist(() => client.listObjects({ shardId: OBJECT_SHARD, type: "room", limit: 1 }, LONG_TIMEOUT, address));
    await assert.rejects(keysOf(eve), { code: "DL_ERR_NOT_AUTHORIZED" });
    assert.deepEqual(await keysOf(web), []);
    const unlisted = world.hosts.host(0).apiAddress;
    await assert.rejects(eve.callObject(ME, LONG_TIMEOUT, unlisted), { code: "DL_ERR_SHARD_NOT_FOUND" });

    const marked = new Metadata();
    marked.set(FORWARDED_METADATA_KEY, "a host");
    const hostAt = (to: string): HostClient => {
      const access = new Access({ tls: mutualTls });
      return closing(
        t,
        new HostClient(to, access, new HostCallSender(new MonitoredHostConnection(to, access), marked)),
      );
    };
    await assert.rejects(answerOf(hostAt(world.outsider.apiAddress), ME), /cannot be forwarded again/);
  });

  for (const whom of ["nobody", "clients"] as const) {
    it(`sends a command that has silenced two hosts to no third${whom === "clients" ? " behind a forwarder" : ""}`, async (t) => {
      const world = await CutHosts.open(t);
      const asked = hangAtCalls(world);
      for (const front of world.fronts) front.cut(whom);
      const shards = closing(t, new ShardClient(await world.registry()));
      const [first, second] = world.fronts.map(({ address }) => address);
      await assert.rejects(shards.callObject(ME, { timeoutMs: 20_000 }), {
        code: "DL_ERR_UNREACHABLE",
        outcome: "unknown",
        message: whom === "nobody" ? new RegExp(`${first} and ${second} fell silent`) : /and .* fell silent/,
      });
      assert.equal(asked.size, 2);
    });
  }

  it("does not count a host that was silent before it got the command", async (t) => {
    const world = await CutHosts.open(t);
    const done = { value: Buffer.from("done"), index: 1 };
    const call = async ({ name }: ObjectCall) => (name === "never" ? await new Promise<never>(() => {}) : done);
    const shards = closing(t, new ShardClient(await world.registry()));
    for (const [i, { address }] of world.fronts.entries()) {
      world.hosts
        .host(i)
        .attachObjects(oneByOne({ call, list: async () => [], watch: () => assert.fail("not watched") }));
      // This call keeps the stream open, so that later ones are sent immediately.
      shards
        .host(address)
        .callObject({ ...ME, name: "never" }, LONG_TIMEOUT)
        .catch(() => {});
      await shards.host(address).callObject(ME, LONG_TIMEOUT);
    }
    for (const i of [0, 1]) world.front(i).cut("all");
    assert.deepEqual(await shards.callObject(ME, LONG_TIMEOUT), done);
  });

  it("blames a silent host, and not itself, for calls that it cannot send", async (t) => {
    const world = await CutHosts.open(t);
    hangAtCalls(world);
    const host = closing(t, new HostClient(world.front(0).address));
    // More than the window of a shard.
    for (let i = 0; i < 600; i++) host.callObject(ME, LONG_TIMEOUT).catch(() => {});
    await eventually("the host is silent", () => host.connection.silence());
    const expected = { code: "DL_ERR_UNREACHABLE", outcome: "rejected", message: /:\d+ does not answer$/ };
    await assert.rejects(host.callObject(ME, { timeoutMs: 100 }), expected);
  });
});
