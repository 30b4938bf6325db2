/**
 * An application that uses effects, timers, expiry and replies, and the invariants of these. It knows only the public
 * interface of objects.
 *
 * Each execution of a command draws a new token, so an execution that was not committed leaves a token that is in no
 * ledger. Commands report what they did by a message to the object's ledger, which is committed with them, arrives once
 * and in order, and outlives the object. `done`, `failed`, timers and replies leave the state unchanged, so the check
 * of the revision cannot be what prevents a second run.
 */
import assert from "node:assert/strict";
import {
  type Asked,
  type CommandContext,
  defineObject,
  type EffectContext,
  isRefusal,
  Refusal,
  type Reply,
} from "../../nodehost/objects.js";
import type { Random } from "../../shared/env/env.js";

const TIMEOUT_MS = 700;
export const TIMERS = ["a", "b c", "ü"];
/** Keys of the objects that are removed and expire often. The others never do, so all their work must end. */
export const MORTAL = ["0", "1", "4", "5"];

/** What an errand needs from the simulation. */
export interface Surroundings {
  readonly random: Random;
  pause(ms: number): Promise<void>;
}

interface Fact {
  readonly kind: Kind;
  readonly token?: number;
  readonly name?: string;
  readonly atMs?: number | undefined;
  readonly id?: string;
  readonly result?: string;
}
type Kind = "start" | "end" | "schedule" | "unschedule" | "ring" | "expire" | "remove" | "ask" | "serve" | "reply";

/** `life` is the token of the command that made the object, and 0 if the object did not exist. */
export type Note = Fact & { readonly life: number; readonly now: number };

/** One attempt of an effect. */
interface Run {
  readonly token: number;
  readonly id: string;
  readonly attempt: number;
  result?: string;
}

interface State {
  life: number;
  notes: Note[];
}

export function ledgerOf(key: string): string {
  return `ledger of ${key}`;
}

/** Tells the ledger. The target's definition is needed only for its name. */
function note({ state, key, now, send }: Pick<CommandContext<State>, "state" | "key" | "now" | "send">, fact: Fact) {
  send(Ledger, ledgerOf(key), "note", { ...fact, life: state.life, now });
}

/** Sometimes takes away work that may be due at the same moment. */
function interfere(context: CommandContext<State>, token: number): void {
  const name = TIMERS[token % 7];
  if (name !== undefined) {
    note(context, { kind: "unschedule", name });
    context.unschedule(name);
  } else if (token % 7 === 6 && MORTAL.includes(context.key)) {
    note(context, { kind: "remove" });
    context.remove();
  }
}

const Ledger = defineObject("errand", {
  initial: (): State => ({ life: 0, notes: [] }),
  commands: {
    note: ({ state }, one: Note) => void state.notes.push(one),
    serve: (_, _token: number): string => "",
  },
});

export class Errands {
  readonly runs: Run[] = [];
  readonly definition = this.#define();
  /** While true, effects hang, throw and refuse. */
  isTroubled = true;
  readonly #around: () => Surroundings;
  #tokens = 0;

  constructor(around: () => Surroundings) {
    this.#around = around;
  }

  #define() {
    const act = (context: Parameters<typeof note>[0], fact: Fact): number => {
      const token = ++this.#tokens;
      context.state.life ||= token;
      note(context, { ...fact, token });
      return token;
    };
    const effect = {
      timeoutMs: TIMEOUT_MS,
      run: ({ id, attempt, signal }: EffectContext, token: number) => this.#run({ token, id, attempt }, signal),
      done(context: CommandContext<State> & { id: string }, result: string, token: number) {
        note(context, { kind: "end", token, id: context.id, result });
        interfere(context, token);
      },
      failed(context: CommandContext<State> & { id: string }, error: unknown, token: number) {
        note(context, { kind: "end", token, id: context.id, result: isRefusal(error) ? error.code : "unknown" });
      },
    };
    return defineObject("errand", {
      initial: Ledger.initial,
      internal: ["ring", "serve", "replied", "note"],
      effects: { patient: effect, brief: { ...effect, attempts: 2 } },
      commands: {
        start(context, name: "patient" | "brief", isRefused: boolean) {
          context.start(name, act(context, { kind: "start", name }));
          if (isRefused) throw new Refusal("undone");
        },
        schedule(context, name: string, afterMs: number) {
          // Round times, so that several timers of an object are due at once.
          const atMs = Math.ceil((context.now + afterMs) / 500) * 500;
          context.schedule(name, atMs, "ring", name, act(context, { kind: "schedule", name, atMs }));
        },
        unschedule(context, name: string) {
          act(context, { kind: "unschedule", name });
          context.unschedule(name);
        },
        expire(context, afterMs?: number) {
          const atMs = afterMs === undefined ? undefined : context.now + afterMs;
          act(context, { kind: "expire", atMs });
          context.expireAt(atMs);
        },
        remove(context) {
          act(context, { kind: "remove" });
          context.remove();
        },
        ask(context, name: string) {
          context.ask("replied", Ledger, name, "serve", act(context, { kind: "ask", name }));
        },
        ring(context, name: string, token: number) {
          note(context, { kind: "ring", name, token });
          interfere(context, token);
        },
        serve: (context, token: number): string => {
          if (token % 3 === 0) throw new Refusal(`refused ${token}`, { token });
          const result = `served ${++this.#tokens}`;
          note(context, { kind: "serve", token, result });
          return result;
        },
        replied(context, reply: Reply<string>, { key, args: [token] }: Asked<[number]>) {
          const result = reply.value ?? `${reply.refusal} ${JSON.stringify(reply.data)}`;
          note(context, { kind: "reply", token, name: key, result });
          interfere(context, token);
        },
        note: Ledger.commands.note,
      },
      queries: { state: ({ state }) => state },
    });
  }

  async #run(run: Run, signal: AbortSignal): Promise<string> {
    const around = this.#around();
    const number = this.runs.push(run);
    const fate = this.isTroubled ? around.random.int(10) : 9;
    if (fate === 0) await new Promise(() => {});
    if (fate === 1) await new Promise((_, reject) => signal.addEventListener("abort", () => reject(signal.reason)));
    // Some attempts end after their timeout.
    await around.pause(around.random.int(fate < 6 ? 1.5 * TIMEOUT_MS : 50));
    if (fate === 2) throw new Error("the provider is down");
    run.result = `${fate === 3 ? "refusal" : "result"} of run ${number}`;
    if (fate === 3) throw new Refusal(run.result);
    return run.result;
  }
}

/** What one object still waits for between its creation and its removal. */
class Life {
  readonly token: number;
  readonly effects = new Map<number | undefined, Note>();
  readonly timers = new Map<string | undefined, Note>();
  readonly questions = new Map<number | undefined, Note>();
  expiresMs: number | undefined;
  isRemoved = false;

  constructor(token: number) {
    this.token = token;
  }
}

/** Everything that is known after all work has ended. */
export interface History {
  readonly runs: readonly Run[];
  /** By the key of the object. */
  readonly ledgers: ReadonlyMap<string, readonly Note[]>;
  /** The `life` of each object at the end. */
  readonly lives: ReadonlyMap<string, number>;
  readonly nowMs: number;
}

/** Throws at the first broken invariant. */
export function checkErrands(history: History): void {
  const notes = [...history.ledgers.values()].flat();
  const started = new Set(notes.filter(({ kind }) => kind === "start").map(({ token }) => token));
  for (const { token, id, attempt } of history.runs) {
    assert.ok(started.has(token), `effect ${token} ran, and its start was not committed`);
    const other = history.runs.find((run) => (run.token === token) !== (run.id === id));
    assert.equal(other, undefined, `effect ${token} has one id, and no other effect has it`);
    const same = history.runs.filter((run) => run.token === token && run.attempt === attempt);
    assert.equal(same.length, 1, `effect ${token} has one attempt with the number ${attempt}`);
  }
  for (const { token = 0 } of notes.filter(({ kind }) => kind === "ask")) {
    const served = notes.filter((one) => one.kind === "serve" && one.token === token);
    assert.equal(served.length, token % 3 === 0 ? 0 : 1, `question ${token} is served once`);
  }
  for (const [key, last] of history.lives) {
    const life = replay(history.ledgers.get(key) ?? [], history);
    const hasExpired = (life.expiresMs ?? Number.POSITIVE_INFINITY) <= history.nowMs;
    assert.equal(last, life.isRemoved || hasExpired ? 0 : life.token, `${key} is gone only if removed or expired`);
    if (last === 0) continue;
    assert.deepEqual([...life.effects.values()], [], "all effects end");
    assert.deepEqual([...life.timers.values()], [], "all timers run");
    assert.deepEqual([...life.questions.values()], [], "all questions get their reply");
  }
}

/** Returns the last life of the object. */
function replay(ledger: readonly Note[], history: History): Life {
  let life = new Life(0);
  life.isRemoved = true;
  for (const one of ledger) {
    const what = JSON.stringify(one);
    assert.notEqual(one.life, 0, `nothing runs for an object that was removed: ${what}`);
    if (one.life !== life.token) {
      const hasExpired = (life.expiresMs ?? Number.POSITIVE_INFINITY) <= one.now;
      assert.ok(life.isRemoved || hasExpired, `the object vanished before its expiry: ${what}`);
      life = new Life(one.life);
    }
    assert.ok(!life.isRemoved, `the object outlived its removal: ${what}`);
    apply(life, one, history);
  }
  return life;
}

function apply(life: Life, one: Note, history: History): void {
  const { kind, token, name } = one;
  if (kind === "start") life.effects.set(token, one);
  else if (kind === "schedule") life.timers.set(name, one);
  else if (kind === "unschedule") life.timers.delete(name);
  else if (kind === "expire") life.expiresMs = one.atMs;
  else if (kind === "remove") life.isRemoved = true;
  else if (kind === "ask") life.questions.set(token, one);
  else if (kind === "end") checkEnd(take(life.effects, token, one), one, history);
  else if (kind === "reply") checkReply(take(life.questions, token, one), one, history);
  else if (kind === "ring") {
    const timer = take(life.timers, name, one);
    assert.equal(token, timer.token, `timer ${token} ran after it was replaced`);
    assert.ok(one.now >= (timer.atMs ?? 0), `timer ${token} ran early`);
  }
}

function take<Key>(awaited: Map<Key, Note>, key: Key, one: Note): Note {
  const found = awaited.get(key);
  awaited.delete(key);
  return found ?? assert.fail(`this ran twice, was cancelled, or belongs to a removed object: ${JSON.stringify(one)}`);
}

function checkEnd(start: Note, { token, id, result }: Note, history: History): void {
  const runs = history.runs.filter((run) => run.token === token);
  for (const run of runs) assert.equal(id, run.id, `effect ${token} ends with the id of its attempts`);
  assert.ok(start.name !== "brief" || runs.length <= 2, `effect ${token} had ${runs.length} of 2 attempts`);
  if (result === "unknown") assert.equal(start.name, "brief", `effect ${token} is retried for ever`);
  else
    assert.ok(
      runs.some((run) => run.result === result),
      `no attempt of effect ${token} gave "${result}"`,
    );
}

function checkReply(question: Note, { token = 0, name = "", result }: Note, history: History): void {
  assert.equal(name, question.name, `the reply to ${token} names who was asked`);
  const served = history.ledgers.get(name)?.find((one) => one.kind === "serve" && one.token === token);
  assert.equal(result, served?.result ?? `refused ${token} {"token":${token}}`, `the reply to ${token}`);
}
