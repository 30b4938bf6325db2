/** Tests the bytes of declared records, their optional fields, and the input that they refuse. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { ByteReader, ByteWriter, MalformedError } from "./bytes.js";
import {
  bool,
  type Codec,
  type Infer,
  LIST_ITEMS_MAX,
  list,
  oneOf,
  orUndefined,
  pair,
  record,
  sinceVersion,
  storedApart,
  text,
  u32,
  u64,
} from "./record.js";

function encode<T>(codec: Codec<T>, value: T, version = 1): string {
  const w = new ByteWriter();
  codec.write(w, value, version);
  return Buffer.from(w.finish()).toString("hex");
}

function decode<T>(codec: Codec<T>, hex: string, version = 1): T {
  const r = new ByteReader(Buffer.from(hex, "hex"));
  const value = codec.read(r, version);
  r.end();
  return value;
}

const Lease = record({
  id: u64,
  state: oneOf(["open", "ended"]),
  labels: list(pair(text, bool)),
  owner: orUndefined(u32),
});

test("fields are stored in the order of their declaration, whatever the order in the value", () => {
  const lease: Infer<typeof Lease> = { owner: 9, labels: [["é", true]], state: "ended", id: 2 ** 32 + 5 };
  const hex = ["0500000001000000", "01", "01000000", "0200c3a9", "01", "01", "09000000"].join("");
  assert.equal(encode(Lease, lease), hex);
  assert.deepEqual(decode(Lease, hex), lease);
  for (let end = 0; end < hex.length; end += 2) assert.throws(() => decode(Lease, hex.slice(0, end)), MalformedError);
});

test("an optional field has no key if it is absent, but a field that may be undefined has one", () => {
  const Host = record({ owner: orUndefined(u32), slot: sinceVersion(2, u32), label: storedApart<string>() });
  assert.equal(encode(Host, { owner: undefined, label: "x" }), "00");
  assert.deepEqual(decode(Host, "00"), { owner: undefined });
  assert.equal(encode(Host, { owner: undefined, slot: 7 }, 2), "0007000000");
  assert.deepEqual(decode(Host, "0007000000", 2), { owner: undefined, slot: 7 });
});

test("an unknown word, a wrong presence byte and an overlong list are refused", () => {
  assert.throws(() => decode(Lease.fields.state, "02"), MalformedError);
  assert.throws(() => decode(Lease.fields.owner, "0209000000"), MalformedError);
  const flags = (count: number): string => encode(list(bool), new Array(count).fill(true));
  assert.equal(decode(list(bool), flags(LIST_ITEMS_MAX)).length, LIST_ITEMS_MAX);
  assert.throws(() => decode(list(bool), flags(LIST_ITEMS_MAX + 1)), MalformedError);
});

test("a string is stored as UTF-8, whether or not it is short and ASCII", () => {
  for (const value of ["", "host-1", "a\x7f", "a\x80", "zone-é", "a😀", "x".repeat(64), "x".repeat(300)]) {
    const length = Buffer.alloc(2);
    length.writeUInt16LE(Buffer.byteLength(value));
    assert.equal(
      encode(pair(text, bool), [value, true]),
      `${length.toString("hex")}${Buffer.from(value).toString("hex")}01`,
    );
  }
});
