/** Tests the conformance check: it must pass correct machines and find each planted fault. */
import assert from "node:assert/strict";
import { text as readText } from "node:stream/consumers";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { BatchMachine, LogMachine, textOf } from "../../test/kit/rsm/rsm-kit.js";
import type { App, Result, SmEntry, SnapshotSink, SnapshotSource, StateMachine } from "../rsm/state-machine.js";
import { checkStateMachine } from "./machine-kit.js";

// Buffers on purpose: their slice() returns a view, so a check that copied with slice() would copy nothing.
const COMMANDS = Array.from({ length: 24 }, (_, i) => Buffer.from(`c${(i * 7) % 5}-${i}`));

function memory(create: () => LogMachine): App {
  return { name: "log", kind: "memory", create };
}

function concurrent(create: () => BatchMachine): App {
  return { name: "batch", kind: "concurrent", create };
}

async function found(app: App, pattern: RegExp): Promise<void> {
  const problems = await checkStateMachine(app, COMMANDS);
  const text = problems.map(({ check, message }) => `${check}: ${message}`).join("\n");
  assert.match(text, pattern);
}

test("correct machines of both kinds have no problems", async () => {
  assert.deepEqual(
    await checkStateMachine(
      memory(() => new LogMachine()),
      COMMANDS,
    ),
    [],
  );
  assert.deepEqual(
    await checkStateMachine(
      concurrent(() => new BatchMachine()),
      COMMANDS,
    ),
    [],
  );
});

test("finds randomness and the clock", async () => {
  class Dice extends LogMachine {
    override update(entry: SmEntry): Result | Promise<Result> {
      const result = super.update(entry);
      this.applied.push(String(Math.random()));
      return result;
    }
  }
  class Timed extends LogMachine {
    override update(entry: SmEntry): Result | Promise<Result> {
      return Date.now() < 0 ? { value: 0 } : super.update(entry);
    }
  }
  await found(
    memory(() => new Dice()),
    /Math\.random/,
  );
  await found(
    memory(() => new Dice()),
    /determinism: state hash/,
  );
  await found(
    memory(() => new Timed()),
    /Date\.now/,
  );
  // Two runs agree about the date, so only watching the call finds it.
  class Dated extends LogMachine {
    override update(entry: SmEntry): Result | Promise<Result> {
      this.applied.push(String(Reflect.get(globalThis, "Temporal").Now.plainDateISO("UTC")));
      return super.update(entry);
    }
  }
  await found(
    memory(() => new Dated()),
    /update uses Temporal\.Now\.plainDateISO: .*machine-kit\.test/,
  );
});

test("reading the current time through Date is a problem if it reaches the state, and otherwise a warning", async (t) => {
  const warn = t.mock.method(process, "emitWarning", () => {});
  const reading = (read: (applied: string[]) => unknown) =>
    memory(
      () =>
        new (class extends LogMachine {
          override update(entry: SmEntry): Result | Promise<Result> {
            read(this.applied);
            return super.update(entry);
          }
        })(),
    );
  const fields = ["FullYear", "Month", "Date", "Day", "Hours", "Minutes", "Seconds"] as const;
  for (const field of fields) {
    const stored = reading((applied) => applied.push(String(new Date()[`getUTC${field}`]())));
    await found(stored, /determinism: update uses new Date\(\) \(at .*machine-kit\.test/);
  }
  const text = reading((applied) => applied.push(Date().slice(11, 15)));
  await found(text, /determinism: update uses Date\(\) \(at .*machine-kit\.test/);
  const given = reading(() => assert.ok(new Date(0) instanceof Date && new Date(0).constructor === Date));
  assert.deepEqual(await checkStateMachine(given, COMMANDS), []);
  assert.equal(warn.mock.callCount(), 0);
  const logged = reading(() => new Date());
  assert.deepEqual(await checkStateMachine(logged, COMMANDS), []);
  const warnings = warn.mock.calls.map((call) => call.arguments[0]);
  assert.match(warnings.join("\n"), /^in app "log", update uses new Date\(\) \(at .*machine-kit\.test.*result$/);
});

test("a machine that knows dates by their class passes, also if it logs the time", async (t) => {
  t.mock.method(process, "emitWarning", () => {});
  const classes = new Set<unknown>([Date]);
  for (const logs of [false, true]) {
    const app = memory(
      () =>
        new (class extends LogMachine {
          override update(entry: SmEntry): Result | Promise<Result> {
            if (logs) new Date();
            assert.ok(classes.has(new Date(0).constructor));
            return super.update(entry);
          }
        })(),
    );
    assert.deepEqual(await checkStateMachine(app, COMMANDS), []);
  }
});

test("the check ends under fake timers, which stop hrtime", async (t) => {
  const { bigint } = process.hrtime;
  t.after(() => Object.assign(process.hrtime, { bigint }));
  let reads = 0;
  process.hrtime.bigint = () => (++reads < 10_000_000 ? 1n : assert.fail("it waits for the clock"));
  assert.deepEqual(
    await checkStateMachine(
      memory(() => new LogMachine()),
      COMMANDS,
    ),
    [],
  );
});

test("reports the values that a host refuses", async () => {
  const altered = (methods: object) => memory(() => Object.assign(new LogMachine(), methods));
  await found(
    altered({ update: () => ({ value: 0, data: "text" }) }),
    /^results: a result's data is the string "text"/,
  );
  await found(altered({ update: () => ({ value: 1n }) }), /^results: a result's value is the bigint 1n/);
  await found(altered({ update: () => undefined }), /^results: update returned undefined as a result/);
  await found(altered({ getHash: () => 7 }), /^results: getHash returned 7, expected a string/);
  await found(altered({ getHash: () => 7n }), /^results: getHash returned the bigint 7n, expected a string$/);
  await found(
    altered({ saveSnapshot: (sink: SnapshotSink) => sink.write({} as Uint8Array) }),
    /^snapshot: .*expected bytes/,
  );
});

test("accepts what a host accepts: a reused result, strings as commands, and a string as a snapshot", async () => {
  const create = () => {
    const result = { value: 0, data: Buffer.alloc(1) };
    return {
      update: ({ cmd }: SmEntry) =>
        Object.assign(result, { value: result.value + cmd.length, data: result.data.fill(cmd) }),
      lookup: () => result.value,
      saveSnapshot: (sink: SnapshotSink) => sink.write(`${result.value}` as unknown as Uint8Array),
      recoverFromSnapshot: async (source: SnapshotSource) =>
        void Object.assign(result, { value: Number(await readText(source)) }),
      getHash: () => `${result.value}`,
      close: () => {},
    };
  };
  assert.deepEqual(await checkStateMachine({ name: "reusing", kind: "memory", create }, ["a", "bb", "c", "dd"]), []);
});

test("feeds only the start of a large snapshot in tiny chunks", async () => {
  const sizes: number[] = [];
  const create = () =>
    Object.assign(new LogMachine(), {
      saveSnapshot: (sink: SnapshotSink) => sink.write(new Uint8Array(200_000)),
      async recoverFromSnapshot(source: SnapshotSource) {
        for await (const { length } of source) sizes.push(length);
      },
    });
  await checkStateMachine(memory(create), COMMANDS);
  assert.deepEqual(new Set(sizes.slice(0, 300)), new Set([1]));
  assert.ok(sizes.length < 1_500, `${sizes.length} chunks`);
});

test("names a method that a machine lacks, and a kind that does not exist", async () => {
  const without = (name: string) => memory(() => Object.assign(new LogMachine(), { [name]: undefined }));
  await found(without("close"), /^determinism: a machine of kind "memory" needs close$/);
  assert.deepEqual(await checkStateMachine(without("lookup"), COMMANDS), []);
  await found(without("saveSnapshot"), /^snapshot: .*saveSnapshot is not a function/);
  const batchOnly = memory(() => {
    const machine = new LogMachine();
    const update = machine.update.bind(machine);
    const updateBatch = (entries: readonly SmEntry[]) => Promise.all(entries.map(update));
    return Object.assign(machine, { update: undefined, updateBatch });
  });
  assert.deepEqual(await checkStateMachine(batchOnly, COMMANDS), []);
  const app = { ...memory(() => new LogMachine()), kind: "disk" } as unknown as App;
  await found(app, /^determinism: app "log" has kind disk, expected one of memory, concurrent, onDisk$/);
});

test("names a wrong kind first, if it makes update fail", async () => {
  const app = { ...memory(() => new LogMachine()), kind: "concurrent" } as unknown as App;
  await found(app, /^results: a state machine of kind "concurrent" needs .* those of kind "memory"\n/);
});

test("finds results that depend on what another machine of the process did", async () => {
  let shared = 0;
  class Leaky extends LogMachine {
    override update(): Result | Promise<Result> {
      this.applied.push("x");
      shared += 1;
      return { value: shared };
    }
  }
  await found(
    memory(() => new Leaky()),
    /determinism: result 0/,
  );
});

test("finds kept views of command bytes", async () => {
  class Keeper extends LogMachine {
    readonly #kept: Uint8Array[] = [];
    override update(entry: SmEntry): Result | Promise<Result> {
      this.#kept.push(entry.cmd);
      return { value: entry.index };
    }
    override getHash(): string {
      return this.#kept.map((bytes) => Buffer.from(bytes).toString()).join(" ");
    }
    override async saveSnapshot(sink: SnapshotSink): Promise<void> {
      for (const bytes of this.#kept) await sink.write(bytes);
    }
  }
  await found(
    memory(() => new Keeper()),
    /recovery: state hash/,
  );
});

test("finds a dependence on batches", async () => {
  class LastWins extends BatchMachine {
    override update(entries: readonly SmEntry[]): readonly Result[] | Promise<readonly Result[]> {
      this.applied.push(String(entries[entries.length - 1]?.index));
      return entries.map(({ index }) => ({ value: index }));
    }
  }
  await found(
    concurrent(() => new LastWins()),
    /determinism: state hash/,
  );
});

test("finds results that are missing or not integers, and throws", async () => {
  class Short extends BatchMachine {
    override short = true;
  }
  class NotANumber extends LogMachine {
    override update(entry: SmEntry): Result | Promise<Result> {
      this.applied.push("x");
      return { value: entry.index + 0.5 };
    }
  }
  class Thrower extends LogMachine {
    override update(entry: SmEntry): Result | Promise<Result> {
      if (entry.index === 18) throw new Error("no");
      return super.update(entry);
    }
  }
  await found(
    concurrent(() => new Short()),
    /results: update returned 0 results for 1 entries/,
  );
  await found(
    memory(() => new NotANumber()),
    /results: a result's value is 1\.5/,
  );
  await found(
    memory(() => new Thrower()),
    /^results: update of entry 18 threw: no \(at .*machine-kit\.test\.[jt]s:\d+.*\. Refuse a command with a result$/,
  );
});

test("finds snapshots that lose state, recovery that keeps old state or depends on chunks", async () => {
  class Loses extends LogMachine {
    override async saveSnapshot(sink: SnapshotSink): Promise<void> {
      await sink.write(Buffer.from(this.applied.slice(1).join(" ")));
    }
  }
  class Mixes extends LogMachine {
    override async recoverFromSnapshot(source: SnapshotSource): Promise<void> {
      this.applied.push(...(await textOf(source)).split(" "));
    }
  }
  class FirstChunk extends LogMachine {
    override async recoverFromSnapshot(source: SnapshotSource): Promise<void> {
      for await (const chunk of source) {
        this.applied = Buffer.from(chunk).toString().split(" ");
        return;
      }
    }
  }
  class CannotSave extends LogMachine {
    override saveSnapshot(): Promise<void> {
      return Promise.reject(new Error("cannot"));
    }
  }
  await found(
    memory(() => new Loses()),
    /recovery: state hash/,
  );
  await found(
    memory(() => new Mixes()),
    /recovery: state hash/,
  );
  await found(
    memory(() => new FirstChunk()),
    /recovery: state hash after recovery in chunks of 1 bytes/,
  );
  await found(
    memory(() => new CannotSave()),
    /snapshot: cannot \(at .*machine-kit\.test\.[jt]s:\d+/,
  );
});

test("finds a snapshot without the state of the moment it was prepared", async () => {
  class Late extends BatchMachine {
    override prepareSnapshot(): unknown {
      return this.applied;
    }
  }
  await found(
    concurrent(() => new Late()),
    /point-in-time/,
  );
});

/** The commands of docs/shards/state-machines.md. */
const THREE = ["a", "b", "a"].map((text) => Buffer.from(text));

/** Its results say nothing, so only its hash shows a fault. */
class Tally implements StateMachine {
  counts = new Map<string, number>();
  update({ cmd }: SmEntry): Result {
    this.count(Buffer.from(cmd).toString(), 1);
    return { value: 0 };
  }
  count(name: string, by: number): void {
    this.counts.set(name, (this.counts.get(name) ?? 0) + by);
  }
  lookup(): void {}
  saveSnapshot(sink: SnapshotSink): Promise<void> {
    return sink.write(Buffer.from(JSON.stringify([...this.counts])));
  }
  async recoverFromSnapshot(source: SnapshotSource): Promise<void> {
    this.counts = new Map(JSON.parse(await textOf(source)));
  }
  getHash(): string {
    return JSON.stringify([...this.counts]);
  }
  close(): void {}
}

function checkTally(create: () => StateMachine) {
  return checkStateMachine({ name: "tally", kind: "memory", create }, THREE);
}

/** Returns a Tally in which these members are replaced. */
function tallyWith(members: Partial<Tally> & ThisType<Tally>): Tally {
  return Object.assign(new Tally(), members);
}

const FAULTS: Readonly<Record<string, () => Partial<Tally> & ThisType<Tally>>> = {
  "a recovery that does nothing": () => ({ async recoverFromSnapshot() {} }),
  "an empty snapshot": () => ({ saveSnapshot: (sink) => sink.write(Buffer.from("[]")) }),
  "a snapshot of only the first entry": () => ({
    saveSnapshot(sink) {
      return sink.write(Buffer.from(JSON.stringify([...this.counts].slice(0, 1))));
    },
  }),
  "a snapshot without the counts": () => ({
    saveSnapshot(sink) {
      return sink.write(Buffer.from(JSON.stringify([...this.counts.keys()].map((name) => [name, 1]))));
    },
  }),
  "a snapshot that empties the state": () => ({
    async saveSnapshot(sink) {
      await Tally.prototype.saveSnapshot.call(this, sink);
      this.counts.clear();
    },
  }),
  "a recovery that adds to the old state": () => ({
    async recoverFromSnapshot(source) {
      for (const [name, count] of JSON.parse(await textOf(source))) this.count(name, count);
    },
  }),
  "a recovery that takes a chunk for the whole": () => ({
    async recoverFromSnapshot(source) {
      for await (const chunk of source) this.counts = new Map(JSON.parse(Buffer.from(chunk).toString()));
    },
  }),
  "the time in the state": () => ({
    update() {
      this.count(new Date().toISOString(), 1);
      return { value: 0 };
    },
  }),
  "a random id in the state": () => ({
    update() {
      this.count(crypto.randomUUID(), 1);
      return { value: 0 };
    },
  }),
  "a kept view of the command": () => {
    let last: Uint8Array = new Uint8Array(0);
    return {
      update({ cmd }) {
        last = cmd;
        return { value: 0 };
      },
      getHash: () => Buffer.from(last).toString(),
      saveSnapshot: (sink) => sink.write(last),
      async recoverFromSnapshot(source) {
        last = Buffer.from(await textOf(source));
      },
    };
  },
};

for (const [fault, members] of Object.entries(FAULTS)) {
  test(`three commands find ${fault}`, async () => {
    assert.notDeepEqual(await checkTally(() => tallyWith(members())), []);
  });
}

test("three commands find a state that all machines of the process share", async () => {
  const shared = new Tally();
  shared.count = (name) => void shared.counts.set(name, 1);
  assert.match((await checkTally(() => shared))[0]?.message ?? "", /a new machine has state hash/);
});

test("correct machines pass three commands, also one whose recovery relies on a state that only grows", async (t) => {
  const warn = t.mock.method(process, "emitWarning", () => {});
  assert.deepEqual(await checkTally(() => new Tally()), []);
  const merging = () =>
    tallyWith({
      async recoverFromSnapshot(source) {
        for (const [name, count] of JSON.parse(await textOf(source))) this.counts.set(name, count);
      },
    });
  assert.deepEqual(await checkTally(merging), []);
  assert.equal(warn.mock.callCount(), 0);
});

test("a machine whose states cannot be compared gets a warning, and no problem", async (t) => {
  const warn = t.mock.method(process, "emitWarning", () => {});
  for (const getHash of [undefined, () => "always the same"]) {
    assert.deepEqual(await checkTally(() => Object.assign(new Tally(), { getHash }) as StateMachine), []);
  }
  assert.deepEqual(
    warn.mock.calls.map((call) => String(call.arguments[0]).split(", because ")[1]),
    ["its machine has no getHash", "the commands do not change its getHash"],
  );
});

test("a lookup whose answer cannot be sent over gRPC gets a warning, and no problem", async (t) => {
  const warn = t.mock.method(process, "emitWarning", () => {});
  const cases = [
    [() => ({ count: 1 }), 1],
    [async () => 1, 1],
    [() => "1", 0],
    [() => assert.fail("an unknown query"), 0],
    [() => new Promise(() => {}), 0],
  ] as const;
  for (const [lookup, warnings] of cases) {
    warn.mock.resetCalls();
    assert.deepEqual(await checkTally(() => Object.assign(new Tally(), { lookup })), []);
    await setImmediate();
    assert.equal(warn.mock.calls.filter((call) => /over gRPC/.test(String(call.arguments[0]))).length, warnings);
  }
});
