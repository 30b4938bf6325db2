/** A Buffer keeps its type, and a Uint8Array keeps its own. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { decodeBrowserValue } from "../../../shared/client/web/browser/values.js";
import { answerToJson } from "../../../shared/objects/json.js";
import { ObjectShards } from "../../../test/kit/object-shards.js";
import { collection, decodeValue, defineObject, encodeValue, valueFromJson, valueToJson } from "../../objects.js";
import { TestObjects } from "../../testkit/test-objects.js";

const both = () => [Buffer.from("cafe", "hex"), Uint8Array.of(1)];

const Login = defineObject("login", {
  initial: () => ({ first: both(), token: null as unknown }),
  collections: { tokens: collection() },
  commands: {
    keep({ state, collections }, token: unknown) {
      state.token = token;
      return collections.tokens.append(token);
    },
    bump: ({ state }) => void state.first[0]?.fill(0xab),
    pass({ send }, to: string, token: unknown) {
      send(Login, to, "keep", token);
    },
  },
  queries: { all: ({ state, collections }) => [state.first, state.token, collections.tokens.get(1)] },
});

test("states, rows, arguments, answers and messages keep a Buffer, and so do a snapshot and an edit in place", async () => {
  const shards = new ObjectShards([Login]);
  await shards.call("a", "pass", ["2b", both()]);
  await shards.world.run(5_000);
  await shards.restart(2);
  assert.deepEqual(await shards.call("2b", "all"), [both(), both(), both()]);
  await shards.call("2b", "bump");
  assert.deepEqual(await shards.call("2b", "all"), [[Buffer.from("abab", "hex"), Uint8Array.of(1)], both(), both()]);
});

test("an export keeps a Buffer through its JSON", async () => {
  const [from, to] = [new TestObjects([Login]), new TestObjects([Login])];
  await from.object(Login, "a").keep(both());
  const lines = await Array.fromAsync(from.export(), valueToJson);
  await to.import(lines.map((line) => Object(valueFromJson(line, "a line"))));
  assert.deepEqual(await to.object(Login, "a").all(), [both(), both(), both()]);
});

test("a decoded Buffer shares no memory, and browsers and callers over HTTP get plain bytes", () => {
  for (const length of [0, 1, 127, 128, 16_384]) {
    const [buffer, plain] = [Buffer.alloc(length), new Uint8Array(length)];
    const bytes = encodeValue([buffer, plain], "bytes");
    const decoded = decodeValue(bytes) as Uint8Array[];
    assert.deepEqual([decoded, decoded[0]?.buffer.byteLength], [[buffer, plain], length]);
    assert.deepEqual(decodeBrowserValue(bytes), [plain, plain]);
    assert.equal(answerToJson(decoded), valueToJson([plain, plain]));
  }
});

test("at feature level 11, a state has a Uint8Array, as it has in a replica of version 0.11", async () => {
  const shards = new ObjectShards([Login]);
  shards.level = 11;
  const plain = both().map((bytes) => new Uint8Array(bytes));
  for (let calls = 0; calls < 2; calls++) {
    await shards.call("a", "keep", [both()]);
    assert.deepEqual(shards.machine().find("login", "a")?.state, { first: plain, token: plain });
  }
});

test("a key that a client of version 0.11 has used finds its answer when the Buffer is sent as such", async () => {
  const login = new TestObjects([Login]).object(Login, "a", { idempotencyKey: "k" });
  assert.equal(await login.keep(Uint8Array.of(1)), 1);
  assert.equal(await login.keep(Buffer.of(1)), 1);
  await assert.rejects(login.keep(Buffer.of(2)), { code: "DL_ERR_CALL_ID_REUSED" });
});
