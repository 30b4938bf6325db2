/**
 * The second object type of release-run.ts. Its releases make up values: in `initial`, in `migrate` and in rows. Nobody
 * can predict those, so the model is a ledger of what any reader has seen.
 *
 * Invariants:
 * - A value that a query, `find` or the feed has shown never changes until its ticket is removed, and an export has it.
 * - A query shows every field of its release, and `find` and a mirror agree with it.
 * - A read creates no ticket.
 */
import assert from "node:assert/strict";
import { collection, defineObject, type ObjectDefinition, type ObjectRecord } from "../../../nodehost/objects.js";
import type { Mirror } from "../../kit/mirror.js";
import { type Release, stepsBetween } from "./release-model.js";

export const TICKET = "ticket";
export const TICKET_KEYS = ["t0", "t1", "t2", "t3", "t4"];

type Values = Record<string, string>;
/** The fields with an odd number are nested. */
type State = Values & { more: Values };

let ids = 0;
/** By the first letter of a field's name. */
const MAKERS: Readonly<Record<string, () => string>> = {
  i: () => String(++ids).padStart(9, "0"),
  t: () => String(Date.now()),
  d: () => new Date().toISOString().slice(0, 10),
};

function made(names: readonly string[]): Values {
  return Object.fromEntries(names.map((name) => [name, MAKERS[name.charAt(0)]?.() ?? ""]));
}

function valuesOf({ more, ...others }: State): Values {
  return { ...others, ...more };
}

export function ticketOf({ id, version, madeUp }: Release): ObjectDefinition {
  const isNested = (name: string): boolean => Number(name.slice(1)) % 2 === 1;
  // A step to an odd version makes up nothing, so its result is not stored.
  const steps = stepsBetween(1, version).map((to) => [
    to,
    (old: object) => ({ ...old, ...made(to % 2 === 0 ? [`${to % 4 === 0 ? "d" : "i"}Step${to}`] : []) }),
  ]);
  const migrate = version > 1 && { migrate: Object.fromEntries(steps) };
  return defineObject(TICKET, {
    version,
    initial: () =>
      ({ ...made(madeUp.filter((name) => !isNested(name))), more: made(madeUp.filter(isNested)) }) as State,
    ...migrate,
    collections: { stubs: collection<Values>({ ...migrate }) },
    indexes: { all: { version: 1, value: (state) => JSON.stringify(valuesOf(state)) } },
    commands: {
      add: ({ collections }) => void collections.stubs.append({}),
      end: ({ remove }) => remove(),
    },
    queries: { view: ({ state, collections }) => ({ id, state, rows: collections.stubs.list({ limit: 1_000 }) }) },
  });
}

export interface TicketView {
  readonly state: unknown;
  readonly rows: Iterable<{ readonly key: unknown; readonly value: unknown }>;
}

/** Returns all values of a ticket, with those of its rows under names such as "2 iStep2". */
function flat({ state, rows }: TicketView): Values {
  const ofRows = [...rows].flatMap(({ key, value }) =>
    Object.entries(Object(value)).map(([name, one]) => [`${key} ${name}`, one]),
  );
  const { "$drumline:deleted": _, ...own } = Object(state);
  return { ...valuesOf(own), ...Object.fromEntries(ofRows) };
}

export class TicketLedger {
  /** The values that were seen, for each ticket that exists. */
  readonly #seen = new Map<string, Values>();
  /** The last answer of each ticket's query. */
  readonly #answers = new Map<string, Values>();

  onCommand(key: string, name: "add" | "end"): void {
    if (name === "end") this.#seen.delete(key);
    else this.#seen.getOrInsert(key, {});
  }

  /** Forgets the answers, which the next `find` or mirror need not agree with. */
  forgetAnswers(): void {
    this.#answers.clear();
  }

  query(key: string, view: TicketView, { madeUp }: Release): void {
    if (!this.#seen.has(key)) return;
    const values = flat(view);
    for (const name of madeUp) assert.ok(name in values, `the query of ${key} lacks ${name}`);
    this.#see("query", key, values);
    this.#answers.set(key, values);
  }

  find(hits: readonly { readonly key: string; readonly value: unknown }[]): void {
    for (const { key, value } of hits) this.#see("index", key, JSON.parse(String(value)));
    for (const [key, answer] of this.#answers) {
      const ofState = Object.entries(answer).filter(([name]) => !name.includes(" "));
      const hit = hits.find((one) => one.key === key);
      assert.deepEqual(
        JSON.parse(String(hit?.value ?? null)),
        Object.fromEntries(ofState),
        `the index value of ${key}`,
      );
    }
  }

  mirror({ objects }: Mirror): void {
    for (const key of TICKET_KEYS) {
      const object = objects.get(`${TICKET} ${key}`);
      assert.equal(object !== undefined, this.#seen.has(key), `whether the mirror has ${key}`);
      if (object === undefined) continue;
      const rows = Array.from(object.rows, ([name, { value }]) => ({ key: name.split(" ")[1], value }));
      const values = flat({ state: object.fields.state, rows });
      this.#see("mirror", key, values);
      assert.deepEqual(values, this.#answers.get(key) ?? values, `the mirror of ${key}`);
    }
  }

  export(records: readonly ObjectRecord[]): void {
    assert.deepEqual(records.map(({ key }) => key).sort(), [...this.#seen.keys()].sort());
    for (const { key, state, collections } of records) {
      const stored = flat({ state, rows: collections?.["stubs"]?.rows ?? [] });
      assert.deepEqual({ ...stored, ...this.#seen.get(key) }, stored, `the export of ${key} has what was seen`);
    }
  }

  #see(where: string, key: string, values: Values): void {
    const seen = this.#seen.get(key) ?? assert.fail(`the ${where} has the removed ${key}`);
    for (const [name, value] of Object.entries(values))
      assert.equal(value, seen[name] ?? value, `${name} of ${key} in the ${where}`);
    Object.assign(seen, values);
  }
}
