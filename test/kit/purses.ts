/** A type for tests of imports, and an importing client that can be killed between any two of its requests. */
import { defineObject, type ObjectRecord } from "../../nodehost/objects.js";
import { Administration, type AdministrationParts } from "../../shared/client/objects/administration.js";
import { OpError } from "../../shared/errors.js";
import type { CallId, ObjectAnswer, ObjectCall } from "../../shared/objects/port.js";
import { decodeValue } from "../../shared/objects/value.js";

export const EMPTY_PURSE = { balance: 0, payee: "", started: 0, finished: 0, corrections: 0 };
export type PurseState = typeof EMPTY_PURSE;

const Other = defineObject("purse", { initial: () => ({}), commands: { deposit(_, _amount: number) {}, echo() {} } });

/** `payOut` is the work of the effect. `onDue` is called for each run of a timer or alarm, even if that run is not committed. */
export function definePurse(payOut: () => Promise<unknown>, onDue: (key: string) => void = () => {}) {
  return defineObject("purse", {
    initial: () => ({ ...EMPTY_PURSE }),
    alarm({ state, send, key }) {
      onDue(key);
      send(Other, state.payee, "deposit", 1);
    },
    commands: {
      deposit: ({ state }, amount: number) => (state.balance += amount),
      /** Like the alarm, it leaves the state and the revision as they are. */
      pay({ send, key }, payee: string) {
        onDue(key);
        send(Other, payee, "deposit", 10);
      },
      payLater: ({ schedule, now }, name: string, ms: number, payee: string) => schedule(name, now + ms, "pay", payee),
      cancel: ({ unschedule }, name: string) => unschedule(name),
      payOut({ state, start }) {
        state.started += 1;
        start("payout");
      },
      askOther({ state, ask }, other: string) {
        state.started += 1;
        ask("replied", Other, other, "echo");
      },
      echo() {},
      replied: ({ state }) => ++state.finished,
    },
    effects: { payout: { retry: { maxMs: 1_000 }, run: payOut, done: ({ state }) => ++state.finished } },
    queries: { read: ({ state }) => ({ ...state }) },
  });
}

/**
 * Purses with a balance of 100, whose overdue timer and alarm each pay the next one. The last purse has expired after
 * that. So the others end with 111, and the last begins again from 0 and ends with 11.
 */
export function overdueRing(
  keys: readonly string[],
  pastMs = Date.UTC(2000, 0),
): { records: ObjectRecord[]; balances: number[] } {
  const records = keys.map((key, at): ObjectRecord => {
    const payee = keys[(at + 1) % keys.length] ?? "";
    const timers = [{ name: "rent", time: pastMs + 1, command: "pay", args: [payee] }];
    const state = { ...EMPTY_PURSE, balance: 100, payee };
    return {
      type: "purse",
      key,
      state,
      wakeAt: pastMs + 2,
      timers,
      ...(key === keys.at(-1) && { expireAt: pastMs + 3 }),
    };
  });
  return { records, balances: records.map(({ expireAt }) => (expireAt === undefined ? 111 : 11)) };
}

/** The line that corrects an exported purse. */
export function corrected(record: ObjectRecord): ObjectRecord {
  const state = record.state as PurseState;
  return { ...record, state: { ...state, corrections: state.corrections + 1 }, ifRevision: record.revision ?? "" };
}

export interface ImporterPort extends Pick<AdministrationParts, "shardIds" | "shardOf" | "successors"> {
  send(call: ObjectCall): Promise<ObjectAnswer>;
  newId(): CallId | undefined;
}

/** The real client. After `writes` requests that write, it fails with DL_ERR_CLOSED and sends nothing more. */
export function importerOf(port: ImporterPort, writes = Number.POSITIVE_INFINITY): Administration {
  let left = writes;
  const callObject = async (call: ObjectCall): Promise<ObjectAnswer> => {
    const setsTimers = call.name === "setTimers" && Object(decodeValue(call.args)).key !== undefined;
    if (setsTimers || ["import", "noteImport", "releaseObjects"].includes(call.name)) left -= 1;
    if (left < 0) throw new OpError("DL_ERR_CLOSED", "the importer was killed");
    return await port.send(call);
  };
  return new Administration({
    ...port,
    links: () => ({ shards: { callObject }, timeoutMs: 10_000 }) as never,
    feed: () => Promise.reject(new Error("an importer reads no feed")),
    withId(_, use) {
      const id = port.newId();
      return use((call) => callObject({ ...call, id }));
    },
  });
}
