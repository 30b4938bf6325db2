/** TurnPacer: a turn begins immediately, but on a busy host it waits for a fast append to end. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Timers } from "../../shared/env/env.js";
import { TurnPacer } from "./turn-pacer.js";

/** A host with `parts` replicas per turn. The test controls time and input. */
class Host implements Timers {
  turns = 0;
  parts = 1;
  writing = false;
  readonly pace = new TurnPacer({
    timers: this,
    writing: () => this.writing,
    turn: () => {
      this.turns += 1;
      return this.parts;
    },
  });
  readonly #soon = new Set<() => void>();
  readonly #later = new Set<() => void>();

  soon(call: () => void) {
    this.#soon.add(call);
    return { cancel: () => void this.#soon.delete(call) };
  }

  after(_delayMs: number, call: () => void) {
    this.#later.add(call);
    return { cancel: () => void this.#later.delete(call) };
  }

  every(): never {
    throw new Error("no turn is repeated by a timer");
  }

  /** Runs the callbacks that wait until pending input was handled. Returns the number of turns so far. */
  handled(): number {
    fire(this.#soon);
    return this.turns;
  }

  timePasses(): void {
    fire(this.#later);
  }

  /** Requests a turn with this number of replicas. */
  turnOf(parts: number): number {
    this.parts = parts;
    this.pace.want();
    return this.handled();
  }
}

function fire(timers: Set<() => void>): void {
  const due = [...timers];
  timers.clear();
  for (const call of due) call();
}

test("a turn begins immediately, and only one at a time", () => {
  const host = new Host();
  host.pace.want();
  host.pace.want();
  assert.equal(host.turns, 0);
  assert.equal(host.handled(), 1);
  assert.equal(host.handled(), 1);
});

test("a busy host collects input while its log is written, others do not", () => {
  const host = new Host();
  host.writing = true;
  assert.equal(host.turnOf(1), 1);
  assert.equal(host.turnOf(50), 2);
  assert.equal(host.turnOf(50), 2, "waits for the append");
  host.pace.appended();
  assert.equal(host.handled(), 3);
  host.pace.appended();
  assert.equal(host.handled(), 3, "nothing was wanted");
  host.pace.want();
  host.pace.begin();
  assert.equal(host.handled(), 4, "some work waits for nobody");
});

test("a slow disk delays turns only for a limited time, and then not again for a while", () => {
  const host = new Host();
  host.writing = true;
  host.turnOf(50);
  assert.equal(host.turnOf(50), 1);
  host.timePasses();
  assert.equal(host.handled(), 2);
  assert.equal(host.turnOf(50), 3);
  host.pace.tick();
  host.pace.tick();
  assert.equal(host.turnOf(50), 3, "it may have been a moment's trouble");
  host.timePasses();
  host.pace.appended();
  assert.equal(host.handled(), 4);
  assert.equal(host.turnOf(50), 4, "the append ended in time after all");
});

test("a host whose rounds take several ticks does not wait for an append", () => {
  const host = new Host();
  host.writing = true;
  host.turnOf(50);
  host.pace.tick(true);
  assert.equal(host.turnOf(50), 2);
});

test("nothing runs after close", () => {
  const host = new Host();
  host.pace.want();
  host.pace.stop();
  host.pace.want();
  assert.equal(host.handled(), 0);
});
