/**
 * An application in three versions, each of which counts money in another unit. An order passes through a timer, an
 * effect, its result and a message, and ends as a row of the account's partner. So a single step that takes an amount in
 * the wrong unit, or runs twice, shows in the books. Version 1 also runs in release 0.3.
 */
import type { Objects } from "../compat/bank-app.js";

export type LedgerVersion = 1 | 2 | 3;

export interface Booking {
  readonly order: string;
  readonly amount: number;
}

export interface Charge {
  /** The id of the effect. */
  readonly id: string;
  readonly order: string;
  readonly euros: number;
  /** The version that runs the effect. */
  readonly version: number;
}

export interface Outside {
  charge(charge: Charge, signal: AbortSignal): Promise<void>;
  /** While it is true for an account, its timers throw. */
  holdsTimers?(key: string): boolean;
  /** Release 0.3 has only plain functions as indexes, and no `retry`. */
  readonly isFor03?: boolean;
}

const UNITS_PER_EURO = [Number.NaN, 1, 100, 1_000];
const REGIONS = 3;

function unitsOf(version: number): number {
  return UNITS_PER_EURO[version] ?? Number.NaN;
}

/** Keys end with a digit. Partners differ only in it. */
export function partnerOf(key: string): string {
  return key.slice(0, -1) + (Number(key.at(-1)) ^ 1);
}

export function regionOf(key: string): number {
  return Number(key.at(-1)) % REGIONS;
}

export function defineLedger({ defineObject, collection }: Objects, version: LedgerVersion, outside: Outside) {
  /** Release 0.3 gives no `from`. */
  const own = (amount: number, from = 1): number => (amount / unitsOf(from)) * unitsOf(version);
  const euros = (amount: number, from: number = version): number => amount / unitsOf(from);
  type State = { region: number; total: number };
  const index = <Value>(number: number, value: (state: State) => Value) => {
    return (outside.isFor03 === true ? value : { version: number, value }) as (state: State) => Value;
  };
  const migrateRow = (row: Booking, from: number): Booking => ({ ...row, amount: own(row.amount, from) });
  const Account = defineObject("account", {
    version,
    initial: (): State => ({ region: -1, total: 0 }),
    ...(version > 1 && { migrate: (old: State, from: number) => ({ ...old, total: own(old.total, from) }) }),
    collections: { bookings: collection<Booking>(version > 1 ? { migrate: migrateRow } : {}) },
    indexes: {
      unchanged: index(1, (state) => state.region),
      changed: index(version, (state) => [state.region, version]),
      ...(version > 1 && { added: index(1, (state) => state.region) }),
    },
    commands: {
      open({ state, key }) {
        state.region = regionOf(key);
      },
      order({ schedule, now }, order: string, amountInEuros: number, afterMs: number) {
        schedule(order, now + afterMs, "due", order, own(amountInEuros));
      },
      due({ start, from, key }, order: string, amount: number) {
        if (outside.holdsTimers?.(key) === true) throw new Error("not yet");
        start("charge", order, own(amount, from));
      },
      book({ state, collections, from }, order: string, amount: number) {
        state.total += own(amount, from);
        collections.bookings.append({ order, amount: own(amount, from) });
      },
    },
    queries: {
      books({ state, collections }) {
        const rows = collections.bookings.list({ limit: 1_000 });
        return { total: euros(state.total), rows: rows.map(({ value }) => `${value.order}: ${euros(value.amount)}`) };
      },
    },
    effects: {
      charge: {
        ...(outside.isFor03 !== true && { retry: { minMs: 500, maxMs: 500 } }),
        async run({ id, from = 1, signal }, order: string, amount: number): Promise<void> {
          await outside.charge({ id, order, euros: euros(amount, from), version }, signal);
        },
        done({ send, key, from }, _result: unknown, order: string, amount: number): void {
          send(Account, partnerOf(key), "book", order, own(amount, from));
        },
      },
    },
  });
  return Account;
}

export type Ledger = ReturnType<typeof defineLedger>;
