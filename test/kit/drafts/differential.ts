/**
 * Runs one random program on a replicated object and on a plain value. After each command the two states are equal, or
 * the command has failed, has named a place, and had a reason. Commands go through `OutcomeBuilder`, log entries and
 * snapshots, alone and in batches, at the current feature level and at the previous one.
 */

import assert from "node:assert/strict";
import { AppInvoker } from "../../../nodehost/objects/commands/app-invoker.js";
import { OutcomeBuilder } from "../../../nodehost/objects/commands/outcome-builder.js";
import { encodeFeatureLevelEntry } from "../../../nodehost/objects/state/formats/entry.js";
import { AnswerKind, encodeOutcomesEntry } from "../../../nodehost/objects/state/formats/outcome.js";
import { applyChanges } from "../../../nodehost/objects/state/formats/state-changes.js";
import { readObject, writeObject } from "../../../nodehost/objects/state/formats/stored-object.js";
import { ObjectMachine } from "../../../nodehost/objects/state/machine.js";
import { SMALL_ENTRIES_MAX } from "../../../nodehost/objects/state/values/layered.js";
import { seededRandom } from "../../../nodehost/testkit/seeded-random.js";
import { silentLogger } from "../../../shared/env/env.js";
import { type CommandContext, defineObject, type ObjectDefinition } from "../../../shared/objects/define.js";
import { encodeValue, type PlainObjectOrArray, ValueReader, ValueWriter } from "../../../shared/objects/value.js";
import { FEATURE_LEVEL_MAX, PEER_FEATURE_LEVEL_MIN, shardSupports } from "../../../shared/types/features.js";
import { describe, differenceOf, isSame, stored, UNSTORABLE } from "./model.js";
import { Command } from "./program.js";

const COMMANDS_MAX = 5;
/** One in this many programs has a value that is too large to be copied for each change. */
const WIDE_ONE_IN = 40;
const OBJECT = { type: "t", key: "k" };
const CALL = { key: OBJECT.key, args: encodeValue([], "arguments") };
const PLACE = /state\b.*[.[]|state (would|is|has|refers)|context\.state|after remove\(\)/;

/** What a command must do, by its run on the plain value. */
interface Expected {
  readonly command: Command;
  /** Why its effect cannot be stored; undefined if it can. */
  readonly mustFail: string | undefined;
  readonly mayFail: boolean;
  /** Undefined if the object is removed. */
  readonly state: object | undefined;
}

export class Differential {
  /** Commands that were stored, and that failed. */
  readonly counts = { stored: 0, failed: 0 };
  #initial: object = {};
  #command = new Command(0);
  readonly #application: AppInvoker;
  readonly #definition: ObjectDefinition;
  readonly #applyOnOldReplica: typeof applyChanges;

  /** `applyOnOldReplica` applies the changes that are written at the previous feature level. */
  constructor(applyOnOldReplica = applyChanges) {
    this.#applyOnOldReplica = applyOnOldReplica;
    this.#application = new AppInvoker({ random: seededRandom(0), logger: silentLogger }, { showErrors: true });
    this.#definition = defineObject(OBJECT.type, {
      // One constant for all runs, which no command may change.
      initial: () => this.#initial,
      commands: {
        run: (context: CommandContext<object>) => {
          this.#command.run(context, false);
          return answerOf(this.#command) as undefined;
        },
      },
      alarm() {},
    });
  }

  /** Throws an error that names the seed. */
  check(seed: number): void {
    try {
      this.#check(seed);
    } catch (cause) {
      throw new Error(`program ${seed}: ${String(cause)}`, { cause });
    }
  }

  #check(seed: number): void {
    const random = seededRandom(seed);
    const makesDates = seed % 4 !== 0;
    const machine = new ObjectMachine(1, new Map([[OBJECT.type, this.#definition]]));
    machine.update([
      { index: 1, cmd: encodeFeatureLevelEntry(random.int(3) === 0 ? PEER_FEATURE_LEVEL_MIN : FEATURE_LEVEL_MAX) },
    ]);
    const makesBuffers = shardSupports(machine.level, "buffers");
    const maker = new Command(random.int(2 ** 32), makesDates, makesBuffers);
    const isWide = random.int(WIDE_ONE_IN) === 0;
    this.#initial = isWide ? maker.wideInitial(SMALL_ENTRIES_MAX) : maker.initial();
    const first = stored(this.#initial);
    let plain = first;
    let run = new OutcomeBuilder(machine, OBJECT, 1);
    for (let left = (isWide ? COMMANDS_MAX : 1) + random.int(COMMANDS_MAX); left > 0; left--) {
      const commandSeed = random.int(2 ** 32);
      const expected = onPlain(new Command(commandSeed, makesDates, makesBuffers), stored(plain) as object);
      if (this.#onDraft(new Command(commandSeed, makesDates, makesBuffers), run, expected))
        plain = stored(expected.state) ?? first;
      if (left > 1 && random.int(2) === 0) {
        checkSame(stored(run.state(this.#definition)), plain, "the state within a batch");
        continue;
      }
      checkSame(commit(machine, run) ?? first, plain, "the stored state");
      run = new OutcomeBuilder(machine, OBJECT, 1);
    }
    checkSame(stored(this.#initial), first, "the constant of the initial state");
  }

  /** Returns false if the command has failed. */
  #onDraft(twin: Command, run: OutcomeBuilder, { command, mustFail, mayFail, state }: Expected): boolean {
    const method = this.#application.methods(this.#definition).named.get("run") ?? assert.fail();
    this.#command = twin;
    const before = stored(run.state(this.#definition)) as PlainObjectOrArray;
    const result = this.#application.run(method, CALL, run);
    const { kind, code, value } = run.keep(result);
    if (kind === AnswerKind.Returned) {
      if (mustFail !== undefined) assert.fail(`a command was accepted although ${mustFail}`);
      checkSame(this.#command.seen, command.seen, "what the command saw", "seen");
      assert.ok(Buffer.compare(value, encodeValue(answerOf(command), "answer")) === 0, "the answer differs");
      if (state !== undefined && result.changes !== undefined) {
        const apply = run.machine.level < FEATURE_LEVEL_MAX ? this.#applyOnOldReplica : applyChanges;
        checkSame(stored(apply(before, result.changes)), stored(state), "the state of a replica that has restarted");
      }
      this.counts.stored += 1;
      return true;
    }
    assert.ok(mustFail !== undefined || mayFail, `a command failed without a reason: ${code}`);
    assert.match(code, PLACE);
    this.counts.failed += 1;
    return false;
  }
}

function answerOf({ answer }: Command): unknown {
  return UNSTORABLE.test(describe(answer)) ? undefined : answer;
}

function checkSame(found: unknown, expected: unknown, what: string, root?: string): void {
  if (!isSame(found, expected)) assert.fail(`${what} differs: ${differenceOf(found, expected, root)}`);
}

function onPlain(command: Command, state: object): Expected {
  let atRemoval: string | undefined;
  let losesAlarm = false;
  const context = {
    state,
    remove(): void {
      atRemoval ??= describe(state);
    },
    wakeAt(): void {
      losesAlarm ||= atRemoval !== undefined;
    },
  };
  command.run(context, true);
  const text = describe(state);
  const isRemoved = atRemoval !== undefined;
  const reasons = [
    [command.isHuge, "it makes a huge array"],
    [context.state !== state, "it replaces context.state"],
    [losesAlarm, "it sets the alarm after remove()"],
    [isRemoved && text !== atRemoval, "it changes the state after remove()"],
    [UNSTORABLE.test(text), `it leaves ${text}`],
  ] as const;
  const mustFail = reasons.find(([applies]) => applies)?.[1];
  return { command, mustFail, mayFail: command.isDoubtful || isRemoved, state: isRemoved ? undefined : state };
}

/** Applies the outcome, and returns the state as a snapshot holds it. */
function commit(machine: ObjectMachine, run: OutcomeBuilder): unknown {
  const previous = run.stored?.state;
  const copy = stored(previous);
  const [result] = machine.update([{ index: machine.index + 1, cmd: encodeOutcomesEntry(1, [run.outcome()]) }]);
  checkSame(stored(previous), copy, "the previous state, which a snapshot may still be writing,");
  assert.equal(result?.value, 0, "the outcome is applied");
  const object = machine.find(OBJECT.type, OBJECT.key);
  if (object === undefined) return undefined;
  assert.ok(encodeValue(object.state, "state").length <= object.size, "the size is an upper bound");
  return readObject(new ValueReader(writeObject(new ValueWriter(), object).finish()), (type) => type).state;
}
