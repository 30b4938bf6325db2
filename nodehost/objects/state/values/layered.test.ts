/** Using one entry of a large Map, Set or object neither visits nor writes the others. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MalformedError } from "../../../../shared/codec/bytes.js";
import { encodeValue, type PlainObjectOrArray, ValueWriter } from "../../../../shared/objects/value.js";
import { Draft } from "../../drafts/draft.js";
import { applyChanges, Op } from "../formats/state-changes.js";

const SIZE = 10_000;

function large() {
  const entries = () => Array.from({ length: SIZE }, (_, i) => [`k${i}`, { n: 0 }] as [string, { n: number }]);
  const set = new Set(entries().map(([key]) => key));
  return { map: new Map(entries()), rooms: new Map([["a", { set }]]), record: Object.fromEntries(entries()) };
}
type State = ReturnType<typeof large>;

function change({ map, rooms, record }: State, i: number): void {
  Object(map.get(`k${i}`)).n += map.size;
  map.set(`new${i}`, { n: 1 }).delete(`k${SIZE - 1 - i}`);
  rooms.get("a")?.set.add(`new${i}`).delete(`k${i}`);
  Object(record[`k${i}`]).n += 1;
  record[SIZE - i] = { n: 1 };
  delete record[`k${SIZE - 1 - i}`];
}

function changesOf(state: PlainObjectOrArray, i: number): Uint8Array {
  const draft = new Draft(state, true);
  change(draft.state as State, i);
  return draft.changes(new ValueWriter()) ?? assert.fail("no changes");
}

test("commands and replicas do not list the entries, and the changes are small", (t) => {
  const first = large();
  const ownKeys = t.mock.fn(Reflect.ownKeys);
  first.record = new Proxy<State["record"]>(first.record, { ownKeys });
  for (const all of [first.map, first.rooms.get("a")?.set ?? assert.fail()]) {
    const list = (): never => assert.fail("the entries are listed");
    Object.assign(all, { [Symbol.iterator]: list, keys: list, values: list, entries: list, forEach: list });
  }
  let state: PlainObjectOrArray = first;
  for (let i = 0; i < 50; i++) {
    const changes = changesOf(state, i);
    assert.ok(changes.length < 200, `${changes.length} bytes`);
    state = applyChanges(state, changes);
    const { map, rooms, record } = new Draft(state, false).state as State;
    assert.deepEqual([map.has(`new${i}`), rooms.get("a")?.set.size, record[`k${i}`]?.n], [true, SIZE, 1]);
  }
  assert.equal(ownKeys.mock.callCount(), 1, "the size of an object is counted once");
});

test("every state of a long history keeps the encoding of its plain value", () => {
  const plain = large();
  let state: PlainObjectOrArray = large();
  const kept: [PlainObjectOrArray, Uint8Array][] = [];
  for (let i = 0; i < 250; i++) {
    state = applyChanges(state, changesOf(state, i));
    change(plain, i);
    if (i % 60 === 0) kept.push([state, encodeValue(plain, "state")]);
  }
  for (const [old, bytes] of kept) assert.equal(Buffer.compare(encodeValue(old, "state"), bytes), 0);
});

test("operations by key that do not fit the state are malformed", () => {
  const state = { map: new Map([["a", 1]]), list: [1] };
  const into = (position: number): ValueWriter => new ValueWriter().u8(Op.Into).varint(position);
  for (const writer of [
    into(0).u8(Op.Remove).value("b"),
    into(0).u8(Op.Enter).value("a").u8(Op.End),
    into(0).u8(Op.Enter).value("b").u8(Op.End),
    into(0).u8(Op.Set).varint(0).value(1),
    into(1).u8(Op.Put).value(0).value(1),
    new ValueWriter().u8(Op.Put).text("__proto__").value({}),
  ])
    assert.throws(() => applyChanges(state, writer.u8(Op.End).u8(Op.End).finish()), MalformedError);
});
