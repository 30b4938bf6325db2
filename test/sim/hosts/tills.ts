/**
 * A type in any number of versions, each of which counts money in a smaller unit. It knows only the public interface of
 * objects. A payment reaches a till by any of the ways in which work can be stored, and becomes a row there.
 */
import { type Asked, collection, defineObject, type Reply } from "../../../nodehost/objects.js";
import { type Env, pause } from "../../../shared/env/env.js";
import { withFixedStack } from "./fixed-stack.js";

export const WAYS = ["call", "timer", "message", "ask", "effect", "bill", "transfer", "plan"] as const;
export type Way = (typeof WAYS)[number];
/** Of one payment. The wait after more failures would outlast the run. */
const FAILURES_MAX = 2;
const RETRY = { maxMs: 1_000 };

/** The number of a version's units in one unit of version 1. */
export function factorOf(version: number): number {
  return 2 ** (version - 1);
}

export interface Payment {
  readonly token: number;
  readonly amount: number;
}

/** Something that has run, whether or not it was committed. */
export interface Meeting {
  readonly key: string;
  /** Versions of the code, and of the work, row or state that it has got. */
  readonly version: number;
  readonly from: number;
  readonly what: "work" | "row" | "state";
}

const Other = defineObject("till", {
  initial: () => ({}),
  commands: { book(_, _payment: Payment) {}, credit(_, _payment: Payment) {}, echo: (_, payment: Payment) => payment },
});

export class Tills {
  readonly meetings: Meeting[] = [];
  /** What the provider has been asked to charge, in the unit of version 1. */
  readonly charges: (Payment & { readonly id: string })[] = [];

  definitionOf(version: number, { random, timers }: Pick<Env, "random" | "timers">) {
    const converted = ({ token, amount }: Payment, from: number, key: string, what: Meeting["what"] = "work") => {
      this.meetings.push({ key, version, from, what });
      return { token, amount: (amount * factorOf(version)) / factorOf(from) };
    };
    const book = (context: Booking, payment: Payment): void => {
      const { token, amount } = converted(payment, context.from, context.key);
      context.collections.payments.append({ token, amount });
      context.state.total += amount;
    };
    const stepTo =
      (to: number) =>
      (old: { total: number }, { key }: { key: string }) => {
        this.meetings.push({ key, version, from: to - 1, what: "state" });
        return { total: (old.total * factorOf(to)) / factorOf(to - 1) };
      };
    const migrate = Object.fromEntries(Array.from({ length: version - 1 }, (_, at) => [at + 2, stepTo(at + 2)]));
    const migrateRow = (row: Payment, from: number) => converted(row, from, "", "row");
    return defineObject("till", {
      version,
      initial: () => ({ total: 0 }),
      ...(version > 1 && { migrate }),
      collections: { payments: collection<Payment>(version > 1 ? { migrate: migrateRow } : {}) },
      indexes: {
        unchanged: { version: 1, value: (state) => state.total / factorOf(version) },
        changed: { version, value: (state) => state.total },
      },
      commands: {
        pay(context, way: Way, { token, amount }: Payment, { target, afterMs }: { target: string; afterMs: number }) {
          const payment = { token, amount: amount * factorOf(version) };
          if (way === "call") book(context, payment);
          else if (way === "message") context.send(Other, target, "book", payment);
          else if (way === "ask") context.ask("replied", Other, target, "echo", payment);
          else if (way === "effect") context.start("charge", payment, target);
          else if (way === "transfer") context.start("transfer", payment, target);
          else if (way === "plan") {
            context.schedule("renewal", context.now + afterMs, "renew", payment);
            context.expireAt(context.now + afterMs + 100);
          } else if (way === "timer") context.schedule(`${token}`, context.now + afterMs, "book", payment);
          else context.schedule(`${token}`, context.now + afterMs, "bill", payment);
        },
        book,
        /** Each attempt of an effect calls it. */
        credit(context, payment: Payment) {
          const booked = context.collections.payments.list({ limit: 10_000 });
          if (!booked.some(({ value }) => value.token === payment.token)) book(context, payment);
        },
        renew(context, payment: Payment) {
          context.expireAt(undefined);
          book(context, payment);
        },
        bill({ start, from, key }, payment: Payment) {
          start("charge", converted(payment, from, key), key);
        },
        echo: (_, payment: Payment) => payment,
        replied(context, _reply: Reply<Payment>, { args: [payment] }: Asked<[Payment]>) {
          book(context, payment);
        },
      },
      effects: {
        charge: {
          retry: RETRY,
          run: async ({ id, from, key }, payment: Payment, _target: string) => {
            const { token, amount } = converted(payment, from, key);
            this.charges.push({ id, token, amount: amount / factorOf(version) });
            await pause(timers, random.int(2_000));
            const attempts = this.charges.filter((charge) => charge.token === token).length;
            if (random.int(3) === 0 && attempts <= FAILURES_MAX)
              throw withFixedStack(new Error("the provider is down"));
          },
          done({ send, from, key }, _, payment, target) {
            send(Other, target, "book", converted(payment, from, key));
          },
        },
        transfer: {
          retry: RETRY,
          run: async ({ object, from, key }, payment: Payment, target: string) => {
            await pause(timers, random.int(1_000));
            const credited = object(Other, target).credit(converted(payment, from, key));
            await credited.catch((error) => Promise.reject(withFixedStack(error)));
          },
        },
      },
      queries: {
        books: ({ state, collections }) => ({
          version,
          total: state.total,
          payments: collections.payments.list({ limit: 10_000 }).map(({ value }) => value),
        }),
      },
    });
  }
}

interface Booking {
  readonly state: { total: number };
  readonly collections: { readonly payments: { append(payment: Payment): number } };
  readonly key: string;
  readonly from: number;
}
