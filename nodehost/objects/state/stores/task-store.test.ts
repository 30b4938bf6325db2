/** Alarms and messages, as applications see them. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { defineObject, Refusal } from "../../../../shared/objects/define.js";
import { TestObjects } from "../../../testkit/test-objects.js";

function open() {
  const code = { isBroken: false, rung: [] as [string, number][] };
  const Note = defineObject("note", {
    initial: () => ({ lines: [] as string[], everyMs: 0 }),
    args: { add: [String] },
    commands: {
      add({ state }, line) {
        if (line === "no") throw new Refusal("no");
        if (line === "bug" && code.isBroken) throw new Error("a bug");
        state.lines.push(line);
      },
      tell({ send }, key: string, lines: string[], thenRefuse?: boolean) {
        for (const line of lines) send(Note, key, "add", line);
        if (thenRefuse) throw new Refusal("changed my mind");
      },
      wake({ state, wakeAt }, timeMs?: number, everyMs?: number) {
        state.everyMs = everyMs ?? 0;
        wakeAt(timeMs);
      },
      leave({ remove, send }) {
        send(Note, "heir", "add", "farewell");
        remove();
      },
    },
    queries: { lines: ({ state }) => state.lines },
    alarm({ state, key, now, wakeAt }) {
      code.rung.push([key, now]);
      if (code.isBroken) throw new Error("a bug");
      if (state.everyMs > 0) wakeAt(now + state.everyMs);
    },
  });
  const objects = new TestObjects([Note], 0);
  return {
    code,
    objects,
    note: (key: string) => objects.object(Note, key),
    keys: () => objects.keys(Note),
  };
}

test("an alarm runs once at its time, unless it is moved, cleared, or its object is removed", async () => {
  const { code, objects, note, keys } = open();
  for (const key of ["plain", "moved", "cleared", "removed"]) await note(key).wake(100);
  await note("repeated").wake(400, 400);
  await note("moved").wake(200);
  await note("cleared").wake(undefined);
  await note("removed").leave();
  await objects.advance(99);
  assert.equal(code.rung.length, 0);
  await objects.advance(901);
  assert.equal(code.rung.join(" "), "plain,100 moved,200 repeated,400 repeated,800");
  assert.deepEqual(keys(), ["cleared", "heir", "moved", "plain", "repeated"]);
});

test("thousands of alarms run in the order of their times", async () => {
  const { code, objects, note } = open();
  const times = Array.from({ length: 3000 }, (_, i) => (i % 2 === 0 ? 30 : 1 + ((i * 7919) % 61)));
  await Promise.all(times.map((timeMs, i) => note(`${i}`).wake(timeMs)));
  await objects.advance(100);
  assert.deepEqual(
    code.rung,
    times.map((timeMs, i) => [`${i}`, timeMs] as const).sort((a, b) => a[1] - b[1]),
  );
});

test("an alarm that throws is listed, and runs again after 1 s, 2 s, up to an hour", async () => {
  const { code, objects, note } = open();
  code.isBroken = true;
  await note("a").wake(0);
  await objects.advance(4 * 3_600_000);
  const pauses = code.rung.slice(1).map(([, now], i) => (now - (code.rung[i]?.[1] ?? 0)) / 1000);
  assert.deepEqual(pauses, [1, 2, 4, 8, 16, 32, 64, 128, 256, 512, 1024, 2048, 3600, 3600]);
  assert.match(JSON.stringify(objects.failing), /"key":"a","name":"alarm","failures":15,"error":"note\.alarm.*a bug/);
  code.isBroken = false;
  await objects.advance(2 * 3_600_000);
  assert.deepEqual([objects.failing, code.rung.length], [[], 16]);
});

test("messages run in their order, and only if their command counts", async () => {
  const { note } = open();
  const lines = Array.from({ length: 1500 }, (_, i) => `${i}`);
  await assert.rejects(note("a").tell("b", ["lost"], true), Refusal);
  await note("a").tell("b", lines);
  assert.deepEqual(await note("b").lines(), lines);
});

test("a refused message is given up; one that throws waits for corrected code and holds up no other", async () => {
  const { code, objects, note } = open();
  code.isBroken = true;
  await note("a").tell("a", ["no", "bug", "fine"]);
  const listed = () => objects.failing.map(({ givenUp }) => givenUp ?? "failing");
  assert.deepEqual([await note("a").lines(), listed()], [["fine"], ["failing", "refused"]]);
  code.isBroken = false;
  await objects.advance(60_000);
  assert.deepEqual([await note("a").lines(), listed()], [["fine", "bug"], ["refused"]]);
});

test("a wrong alarm or message fails the command that makes it", async () => {
  const a = open().note("a");
  await assert.rejects(a.wake("noon" as never), /time of wakeAt is noon, expected a number/);
  await assert.rejects(a.tell(7 as never, ["x"]), /key is 7, expected a string/);
  await assert.rejects(a.tell("b", [7 as never]), /send to note\.add, argument 1: expected string, received number/);
  await assert.rejects(a.tell("b", new Array(2000).fill("x")), /note\.tell sends more than 524288 bytes/);
  const Other = defineObject("other", { initial: () => ({}), commands: { c() {} } });
  const Odd = defineObject("odd", {
    initial: () => ({}),
    commands: { wake: ({ wakeAt }) => wakeAt(1), tell: ({ send }) => send(Other, "a", "c") },
  });
  const odd = new TestObjects([Odd]).object(Odd, "a");
  await assert.rejects(odd.wake(), /wakeAt needs a function alarm in the definition of odd/);
  await assert.rejects(odd.tell(), /the app has no object "other": export its definition/);
});
