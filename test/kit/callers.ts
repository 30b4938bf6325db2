/** Clients that call the objects of test/kit/ledger-app.ts all the time, and check that no call is lost or repeated. */
import assert from "node:assert/strict";
import { setTimeout as pause } from "node:timers/promises";
import type { connect } from "../../shared/client/objects/index.js";
import { isOpError, type OpError } from "../../shared/errors.js";
import type { Ledger } from "./ledger-app.js";
import { eventually } from "./wait.js";

const KEYS = Array.from({ length: 16 }, (_, i) => `key-${i}`);
export const LIMIT_MS = 120_000;

/** `eventually` for real processes: it waits longer, and polls less often. */
export function until<T>(what: string, probe: () => Promise<T | undefined> | T | undefined): Promise<T> {
  return eventually(what, async () => (await probe()) || void (await pause(100)), LIMIT_MS);
}

/** Appends a new number with each call, and remembers which calls were acknowledged. */
export class Callers {
  /** The errors of the calls that failed before `stop`. */
  readonly failures: OpError[] = [];
  readonly #acknowledged: number[] = [];
  #next = 0;
  #stop = async (): Promise<void> => {};

  /** Calls until `stop`. */
  async start(open: () => ReturnType<typeof connect>): Promise<void> {
    const client = await until("a client connects", open);
    let runs = true;
    const call = async (): Promise<void> => {
      while (runs) {
        const number = this.#next++;
        try {
          await client.object<typeof Ledger>("ledger", KEYS[number % KEYS.length] ?? "").add(number);
          this.#acknowledged.push(number);
        } catch (error) {
          if (!isOpError(error)) throw error;
          if (runs) this.failures.push(error);
        }
        await pause(50);
      }
    };
    const calling = Promise.all([call(), call(), call()]);
    this.#stop = async () => {
      runs = false;
      client.close();
      await calling;
    };
  }

  stop(): Promise<void> {
    return this.#stop();
  }

  /** Waits until a further call has succeeded for each key, and so in each shard. */
  async awaitProgress(when: string): Promise<void> {
    const from = this.#next;
    const keys = () => new Set(this.#acknowledged.filter((n) => n >= from).map((n) => n % KEYS.length));
    await until(`calls succeed ${when}`, () => keys().size === KEYS.length);
  }

  async verify(open: () => ReturnType<typeof connect>): Promise<void> {
    await this.stop();
    const client = await until("a client connects", open);
    const read = () => Promise.all(KEYS.map((key) => client.object<typeof Ledger>("ledger", key).all()));
    const stored = (await until("all objects are read", read).finally(() => client.close())).flat();
    const once = new Set(stored);
    assert.equal(once.size, stored.length, "a call has run twice");
    assert.deepEqual(
      this.#acknowledged.filter((number) => !once.has(number)),
      [],
      "acknowledged calls are lost",
    );
  }
}
