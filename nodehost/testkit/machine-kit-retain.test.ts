/** Tests that `checkStateMachine` passes a correct `retain`, and finds each planted fault. */
import assert from "node:assert/strict";
import { text } from "node:stream/consumers";
import { test } from "node:test";
import type { KeyFilter, SmEntry, SnapshotSink, SnapshotSource, StateMachine } from "../rsm/state-machine.js";
import { checkStateMachine } from "./machine-kit.js";

const COMMANDS = Array.from({ length: 24 }, (_, i) => `key-${i % 8}`);

class Counts implements StateMachine {
  counts = new Map<string, number>();
  hasRecovered = false;
  update({ cmd }: SmEntry) {
    const key = Buffer.from(cmd).toString();
    return { value: this.counts.set(key, (this.counts.get(key) ?? 0) + 1).size };
  }
  lookup() {}
  saveSnapshot(sink: SnapshotSink) {
    return sink.write(Buffer.from(this.getHash()));
  }
  async recoverFromSnapshot(source: SnapshotSource) {
    this.counts = new Map(JSON.parse(await text(source)));
    this.hasRecovered = true;
  }
  getHash() {
    return JSON.stringify([...this.counts]);
  }
  close() {}
}

function drop(machine: Counts, keeps: KeyFilter): void {
  for (const key of machine.counts.keys()) if (!keeps(key)) machine.counts.delete(key);
}

const CASES: Record<string, readonly [(machine: Counts, keeps: KeyFilter) => unknown, RegExp]> = {
  "is correct": [drop, /^$/],
  "inverts the answer": [(machine, keeps) => drop(machine, (key) => !keeps(key)), /^split: .* must keep every key$/],
  "does nothing": [() => {}, /^split: retain calls keeps for no key/],
  "only asks": [(machine, keeps) => drop(machine, (key) => keeps(key) || true), /^split: getHash is the same/],
  "spares a key": [
    (machine, keeps) => {
      let dropped = 0;
      drop(machine, (key) => keeps(key) || (machine.counts.size === 8 && dropped++ === 0));
    },
    /^split: retain has kept the key "key-\d"/,
  ],
  "counts its calls": [
    (machine, keeps) => {
      drop(machine, keeps);
      if (machine.counts.size < 8) for (const [key, count] of machine.counts) machine.counts.set(key, count + 1);
    },
    /^split: a second retain/,
  ],
  "relies on what a snapshot lacks": [
    (machine, keeps) => machine.hasRecovered || drop(machine, keeps),
    /^split: .* has recovered/,
  ],
  throws: [() => assert.fail("no luck"), /^split: .*no luck/],
};

for (const [what, [retain, expected]] of Object.entries(CASES)) {
  test(`a retain that ${what}`, async () => {
    const create = (): StateMachine => {
      const machine = new Counts();
      return Object.assign(machine, { retain: (keeps: KeyFilter) => void retain(machine, keeps) });
    };
    const problems = await checkStateMachine({ name: "counts", kind: "memory", create }, COMMANDS);
    assert.match(problems.map(({ check, message }) => `${check}: ${message}`).join("\n"), expected);
  });
}
