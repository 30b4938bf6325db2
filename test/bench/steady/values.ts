/** The calls of a benchmark on large values, and the check that no write is lost. */
import assert from "node:assert/strict";
import { crc32 } from "node:zlib";
import { isOpError } from "../../../shared/errors.js";
import { eventually } from "../../kit/wait.js";
import { type LargeStore, textOf } from "./large-stores.js";
import { STRIDE } from "./run.js";

const CALLERS = 1_024;
/** This many keys reach every shard. */
const PROBES = 200;

/** Knows what each value must be. */
export class Values {
  /** The codes with which calls have failed. */
  readonly errors = new Set<string>();
  readonly #store: LargeStore;
  readonly #sent: Uint32Array;
  readonly #acknowledged: Uint32Array;
  #last = 0;
  #writesDue = 0;

  constructor(store: LargeStore, count: number) {
    this.#store = store;
    this.#sent = new Uint32Array(count);
    this.#acknowledged = new Uint32Array(count);
  }

  create(): Promise<void> {
    return this.#forEach((number) => this.#store.create(number));
  }

  async probe(): Promise<void> {
    await Promise.all(Array.from({ length: PROBES }, (_, at) => eventually("an answer", () => this.#store.read(at))));
  }

  /** Each call has another key. */
  async call(writePercent: number): Promise<void> {
    this.#last = (this.#last + STRIDE) % this.#sent.length;
    this.#writesDue = (this.#writesDue % 100) + writePercent;
    await (this.#writesDue >= 100 ? this.#raise(this.#last) : this.#check(this.#last)).catch((error: unknown) => {
      this.errors.add(isOpError(error) ? error.code : String(error));
      throw error;
    });
  }

  checkAll(): Promise<void> {
    return this.#forEach((number) => this.#check(number));
  }

  async #raise(number: number): Promise<void> {
    const count = (this.#sent[number] ?? 0) + 1;
    this.#sent[number] = count;
    await this.#store.raise(number, count);
    this.#acknowledged[number] = (this.#acknowledged[number] ?? 0) + 1;
  }

  async #check(number: number): Promise<void> {
    const least = this.#acknowledged[number] ?? 0;
    const [count, checksum] = await this.#store.read(number);
    const most = this.#sent[number] ?? 0;
    assert.ok(count >= least && count <= most, `value ${number} counts ${count}, expected ${least} to ${most}`);
    assert.equal(checksum, crc32(textOf(number)), `the text of value ${number}`);
  }

  async #forEach(call: (number: number) => Promise<unknown>): Promise<void> {
    let next = 0;
    const caller = async (): Promise<void> => {
      while (next < this.#sent.length) await call(next++);
    };
    await Promise.all(Array.from({ length: CALLERS }, caller));
  }
}
