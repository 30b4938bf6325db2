/** State machines and callers may reuse their buffers: a host and its clients copy the bytes that they keep. */
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { HostClient, ShardClient } from "../../../shared/client/index.js";
import { Hosts } from "../../../test/kit/hosts.js";
import { HANG_MS } from "../../../test/kit/wait.js";
import { type NodeHost, noOpSession, type Result, Session, type SmEntry, type StateMachine } from "../../index.js";

const LONG_TIMEOUT = { timeoutMs: HANG_MS };
const WORDS = ["aaaa", "bbbb", "cccc", "dddd"];

/** Echoes commands and queries, always in the same buffer and the same result object. */
class Echo implements StateMachine {
  readonly #result = { value: 0, data: Buffer.alloc(4) };

  update({ cmd }: SmEntry): Result {
    this.#result.value += 1;
    this.#result.data.set(cmd);
    return this.#result;
  }

  lookup(query: unknown): Uint8Array {
    this.#result.data.set(query as Uint8Array);
    return this.#result.data;
  }

  async saveSnapshot(): Promise<void> {}
  async recoverFromSnapshot(): Promise<void> {}
  close(): void {}
}

async function openEcho(t: TestContext): Promise<NodeHost> {
  const hosts = await Hosts.open(t, 1, { apiAddress: "127.0.0.1:0" });
  const host = hosts.host(0);
  await host.startReplica(hosts.members(1), false, () => new Echo(), { shardId: 1, replicaId: 1 });
  await host.waitReady(1, LONG_TIMEOUT);
  return host;
}

/** Starts one call per word, all with the same buffer, and expects each word back. */
async function assertEchoes(what: string, call: (bytes: Buffer) => Promise<unknown>): Promise<void> {
  const reused = Buffer.alloc(4);
  const answers = WORDS.map((word) => call(reused.fill(word)));
  reused.fill("?");
  // `String` gives the text only for a Buffer, so this also checks that a copy keeps the class.
  assert.deepEqual((await Promise.all(answers)).map(String), WORDS, what);
}

async function firstOf(watch: AsyncIterable<{ readonly value: unknown }>): Promise<unknown> {
  for await (const { value } of watch) return value;
  return undefined;
}

test("concurrent calls of a host get their own answers", async (t) => {
  const host = await openEcho(t);
  const none = noOpSession(1);
  await assertEchoes("syncPropose", async (bytes) => (await host.syncPropose(none, bytes, LONG_TIMEOUT)).data);
  await assertEchoes("proposeBatch", async (bytes) => {
    return (await host.proposeBatch(none, [bytes, "rest"], LONG_TIMEOUT).completed).results?.[0]?.data;
  });
  await assertEchoes("syncRead", (bytes) => host.syncRead(1, bytes, LONG_TIMEOUT));
  await assertEchoes("NodeUser.syncRead", (bytes) => host.getNodeUser(1).syncRead(bytes, LONG_TIMEOUT));
  await assertEchoes("watch", (bytes) => firstOf(host.watch(1, bytes, LONG_TIMEOUT)));
  const results = await Promise.all(WORDS.map((word) => host.syncPropose(none, word, LONG_TIMEOUT)));
  assert.equal(new Set(results.map(({ value }) => value)).size, WORDS.length);
});

test("concurrent calls of clients get their own answers", async (t) => {
  const { apiAddress } = await openEcho(t);
  const [shards, direct] = [new ShardClient(async () => [apiAddress]), new HostClient(apiAddress)];
  for (const client of [shards, direct]) {
    t.after(() => client.close());
    await assertEchoes("propose", async (bytes) => (await client.propose(1, bytes, LONG_TIMEOUT)).data);
    await assertEchoes("read", (bytes) => client.read(1, bytes, LONG_TIMEOUT));
    await assertEchoes("watch", (bytes) => firstOf(client.watch(1, bytes, LONG_TIMEOUT)));
  }
  await assertEchoes("proposeBatch", async (bytes) => (await direct.proposeBatch(1, [bytes], LONG_TIMEOUT))[0]?.data);
  const session = await shards.withSession(1, LONG_TIMEOUT);
  await assertEchoes("a session", async (bytes) => (await session.propose(bytes, LONG_TIMEOUT)).data);
});

test("a retry in a session gets its first answer, whatever the machine and the caller did to their buffers", async (t) => {
  const host = await openEcho(t);
  const { shardId, clientId, seriesId, respondedTo } = await host.syncGetSession(1, LONG_TIMEOUT);
  for (let attempt = 0; attempt < 3; attempt++) {
    const session = Session.resume({ shardId, clientId, seriesId, respondedTo });
    const { value, data } = await host.syncPropose(session, "mine", LONG_TIMEOUT);
    assert.deepEqual([value, String(data)], [1, "mine"]);
    data?.fill(0);
    await host.syncPropose(noOpSession(1), "else", LONG_TIMEOUT);
  }
});
