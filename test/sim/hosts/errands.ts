/**
 * A type that uses effects, timers, expiry and replies. It knows only the public interface of objects.
 * errand-checks.ts and attempt-checks.ts have its invariants.
 *
 * Each execution of a command draws a new token, so an execution that was not committed leaves a token that is in no
 * ledger. Commands report what they did by a message to the object's ledger, which is committed with them, arrives once
 * and in order, and outlives the object. `done`, `failed`, timers and replies leave the state unchanged, so the check
 * of the revision cannot be what prevents a second run.
 */
import {
  type Asked,
  type CommandContext,
  defineObject,
  type EffectContext,
  isRefusal,
  Refusal,
  type Reply,
} from "../../../nodehost/objects.js";
import { type Env, pause } from "../../../shared/env/env.js";
import { withFixedStack } from "./fixed-stack.js";

export const TIMEOUT_MS = 700;
/** The options of each effect. An attempt of `long` may outlast its lease, so its host must renew that. */
export const EFFECTS = {
  patient: { timeoutMs: TIMEOUT_MS },
  brief: { timeoutMs: TIMEOUT_MS, attempts: 2 },
  once: { timeoutMs: TIMEOUT_MS, attempts: 1 },
  long: { timeoutMs: 4_000, attempts: 2 },
} as const;
export type EffectName = keyof typeof EFFECTS;
/** This timer starts an effect. */
export const MAIL = "mail";
export const TIMERS = ["a", "b c", "ü", MAIL];
/** Keys of the objects that are removed and expire often. */
export const MORTAL = ["0", "1", "4", "5"];
/** Keys of the objects that never end, so all their work must. */
export const IMMORTAL = ["2", "3", "6", "7"];

/** The process that runs an effect. Its timers end with it. */
export interface Process {
  readonly env: Pick<Env, "timers" | "random" | "wallClockMs">;
  /** True from the SIGTERM on. */
  isStopping(): boolean;
}

interface Fact {
  readonly kind: Kind;
  readonly token?: number;
  readonly name?: string;
  readonly atMs?: number | undefined;
  readonly id?: string;
  readonly result?: string;
  /** The call or message was made at this time or later. Absent for work that the object has begun itself. */
  readonly calledMs?: number;
}
type Kind =
  | ("start" | "progress" | "cancel" | "end")
  | ("schedule" | "unschedule" | "ring")
  | ("expire" | "remove" | "visit")
  | ("ask" | "serve" | "reply");

/** `life` is the token of the command that made the object, and 0 if the object did not exist. */
type Sent = Fact & { readonly life: number; readonly now: number };
/** The command ran at `now`, and was committed before `arrivedMs`. */
export type Note = Sent & { readonly arrivedMs: number };

/** One attempt of an effect. */
export interface Run {
  readonly token: number;
  readonly id: string;
  readonly attempt: number;
  readonly beganMs: number;
  /** Absent if the process has died first. "stopped" is an abort after the SIGTERM, and "aborted" any other. */
  end?: { readonly how: "returned" | "threw" | "timeout" | "stopped" | "aborted"; readonly atMs: number };
  result?: string;
  /** What its queries of its own object have answered. */
  readonly seenLives: number[];
  failedCalls: number;
}

interface State {
  life: number;
  notes: Note[];
}
type Context = CommandContext<State>;
type Noting = Pick<Context, "state" | "key" | "now" | "send">;

export function ledgerOf(key: string): string {
  return `ledger of ${key}`;
}

/** Tells the ledger. */
function note({ state, key, now, send }: Noting, fact: Fact) {
  send(Other, ledgerOf(key), "note", { ...fact, life: state.life, now });
}

function remove(context: Context): void {
  note(context, { kind: "remove" });
  context.remove();
}

/** Sometimes takes away work that may be due at the same moment. */
function interfere(context: Context, token: number): void {
  const name = TIMERS[token % 9];
  if (name !== undefined) {
    note(context, { kind: "unschedule", name });
    context.unschedule(name);
  } else if (token % 9 === 8 && MORTAL.includes(context.key)) remove(context);
}

/** The errand as the target of messages and calls. Of this definition only the name and the types are used. */
const Other = defineObject("errand", {
  initial: (): State => ({ life: 0, notes: [] }),
  commands: {
    note: ({ state, now }, one: Sent) => void state.notes.push({ ...one, arrivedMs: now }),
    serve: (_, _token: number): string => "",
    visit: (_, _calledMs: number) => {},
    progress: (_, _token: number, _removes: boolean) => {},
  },
  queries: { life: ({ state }) => state.life },
});

export class Errands {
  /** In the order in which they began. */
  readonly runs: Run[] = [];
  /** While true, effects hang, throw and refuse. */
  isTroubled = true;
  #tokens = 0;

  definitionOn(process: Process) {
    const effectOf = <Name extends EffectName>(name: Name) => ({
      ...EFFECTS[name],
      run: (context: EffectContext, token: number) => this.#run(process, context, token, EFFECTS[name].timeoutMs),
      done(context: Context & { id: string }, result: string, token: number) {
        note(context, { kind: "end", token, id: context.id, result });
        interfere(context, token);
      },
      failed(context: Context & { id: string }, error: { outcome: string; code: string }, token: number) {
        const result = isRefusal(error) ? error.code : `${error.outcome}: ${error.code}`;
        note(context, { kind: "end", token, id: context.id, result });
      },
    });
    return defineObject("errand", {
      initial: Other.initial,
      internal: ["ring", "serve", "replied", "note", "progress"],
      effects: {
        patient: effectOf("patient"),
        brief: effectOf("brief"),
        once: effectOf("once"),
        long: effectOf("long"),
      },
      commands: { ...this.#calledCommands(), ...this.#internalCommands(), note: Other.commands.note },
      queries: { state: ({ state }) => state, life: ({ state }) => state.life },
    });
  }

  /** Makes the object if it does not exist, and returns a new token. */
  #act(context: Noting, fact: Fact): number {
    const token = ++this.#tokens;
    context.state.life ||= token;
    note(context, { calledMs: context.now, token, ...fact });
    return token;
  }

  #calledCommands() {
    return {
      start: (context: Context, name: EffectName, isRefused: boolean) => {
        context.start(name, this.#act(context, { kind: "start", name }));
        if (isRefused) throw new Refusal("undone");
      },
      cancel: (context: Context, name: EffectName) => {
        this.#act(context, { kind: "cancel", name });
        context.cancel?.(name);
      },
      schedule: (context: Context, name: string, afterMs: number) => {
        // Round times, so that several timers of an object are due at once.
        const atMs = Math.ceil((context.now + afterMs) / 500) * 500;
        context.schedule(name, atMs, "ring", name, this.#act(context, { kind: "schedule", name, atMs }));
      },
      unschedule: (context: Context, name: string) => {
        this.#act(context, { kind: "unschedule", name });
        context.unschedule(name);
      },
      expire: (context: Context, afterMs?: number) => {
        const atMs = afterMs === undefined ? undefined : context.now + afterMs;
        this.#act(context, { kind: "expire", atMs });
        context.expireAt(atMs);
      },
      remove: (context: Context) => {
        this.#act(context, { kind: "remove" });
        context.remove();
      },
      ask: (context: Context, name: string) => {
        context.ask("replied", Other, name, "serve", this.#act(context, { kind: "ask", name }));
      },
      sendVisit: ({ send, now }: Context, key: string) => void send(Other, key, "visit", now),
      visit: (context: Context, calledMs: number) => void this.#act(context, { kind: "visit", calledMs }),
    };
  }

  #internalCommands() {
    return {
      ring: (context: Context, name: string, token: number) => {
        note(context, { kind: "ring", name, token });
        if (name !== MAIL) return interfere(context, token);
        const started = ++this.#tokens;
        note(context, { kind: "start", name: "patient", token: started });
        context.start("patient", started);
      },
      progress: (context: Context, token: number, removes: boolean) => {
        context.state.life ||= ++this.#tokens;
        note(context, { kind: "progress", token });
        if (removes) remove(context);
      },
      serve: (context: Context, token: number): string => {
        if (token % 3 === 0) throw new Refusal(`refused ${token}`, { token });
        const result = `served ${++this.#tokens}`;
        note(context, { kind: "serve", token, result });
        return result;
      },
      replied(context: Context, reply: Reply<string>, { key, args: [token] }: Asked<[number]>) {
        const result = reply.value ?? `${reply.refusal} ${JSON.stringify(reply.data)}`;
        note(context, { kind: "reply", token, name: key, result });
        interfere(context, token);
      },
    };
  }

  async #run(process: Process, context: EffectContext, token: number, timeoutMs: number): Promise<string> {
    const { random, timers, wallClockMs } = process.env;
    const { id, attempt, signal } = context;
    const run: Run = { token, id, attempt, beganMs: wallClockMs(), seenLives: [], failedCalls: 0 };
    const number = this.runs.push(run);
    const end = (how: NonNullable<Run["end"]>["how"]): void => {
      run.end ??= { how, atMs: wallClockMs() };
    };
    signal.addEventListener("abort", () => {
      if (signal.reason.name === "TimeoutError") end("timeout");
      else end(process.isStopping() ? "stopped" : "aborted");
    });
    const fate = this.isTroubled ? random.int(10) : 9;
    if (!IMMORTAL.includes(context.key) && random.int(2) === 0) await this.#report(process, context, run);
    if (fate === 0) await new Promise(() => {});
    if (fate === 1) await new Promise((_, reject) => signal.addEventListener("abort", () => reject(signal.reason)));
    // Some attempts end after their timeout.
    await pause(timers, random.int(fate < 6 ? 1.5 * timeoutMs : 50));
    end(fate === 2 ? "threw" : "returned");
    if (fate === 2) throw withFixedStack(new Error("the provider is down"));
    run.result = `${fate === 3 ? "refusal" : "result"} of run ${number}`;
    if (fate === 3) throw new Refusal(run.result);
    return run.result;
  }

  /** Calls its own object several times at once. The first call may remove it while the others are on their way. */
  async #report({ env }: Process, { object, key }: EffectContext, run: Run): Promise<void> {
    await pause(env.timers, env.random.int(100));
    const own = object(Other, key);
    const removes = MORTAL.includes(key) && env.random.int(4) === 0;
    const calls = await Promise.allSettled([
      own.progress(run.token, removes),
      own.progress(run.token, false),
      pause(env.timers, env.random.int(4)).then(async () => run.seenLives.push(await own.life())),
    ]);
    run.failedCalls += calls.filter(({ status }) => status === "rejected").length;
  }
}
