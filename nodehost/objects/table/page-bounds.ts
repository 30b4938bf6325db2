/**
 * The lower bounds of the pages of a `PackedSortedMap`, as names (page.ts) in ascending order. The first bound is "".
 *
 * A search among thousands of strings would miss the CPU cache at every step. So each bound also has a number, its
 * "head", and a search compares two strings only if their heads are equal. A head consists of the first characters after
 * the prefix that all bounds share, such as "customer-".
 *
 * Inserting a bound moves all later ones. That takes some hundred microseconds for a gigabyte of pages, but only one new
 * key in dozens splits a page.
 */
import { keyOfName } from "./page.js";

/** A double holds six bytes exactly. */
const HEAD_BYTES = 6;

export class PageBounds {
  readonly #names: string[] = [];
  #heads: number[] = [];
  /** The common prefix of all bounds but the first. It only gets shorter. */
  #common: string | undefined;

  /** Returns the position of the last bound that is not above `name`, or 0 if there are no bounds. */
  find(name: string): number {
    const head = this.#headOf(name);
    let low = 0;
    let high = this.#names.length - 1;
    while (low < high) {
      const middle = (low + high + 1) >>> 1;
      if ((head - (this.#heads[middle] as number) || ((this.#names[middle] as string) <= name ? 1 : -1)) > 0)
        low = middle;
      else high = middle - 1;
    }
    return low;
  }

  keyAt(at: number): string | undefined {
    const name = this.#names[at];
    return name && keyOfName(name);
  }

  insert(at: number, name: string): void {
    let common = this.#common ?? name;
    while (!name.startsWith(common)) common = common.slice(0, -1);
    if (at > 0 && common !== this.#common) {
      this.#common = common;
      this.#heads = this.#names.map((other) => this.#headOf(other));
    }
    this.#names.splice(at, 0, name);
    this.#heads.splice(at, 0, this.#headOf(name));
  }

  delete(at: number): void {
    this.#names.splice(at, 1);
    this.#heads.splice(at, 1);
  }

  /** Returns NaN for a name without the common prefix, so that `find` compares the strings. */
  #headOf(name: string): number {
    const common = this.#common ?? "";
    if (!name.startsWith(common)) return Number.NaN;
    let head = 0;
    for (let i = common.length; i < common.length + HEAD_BYTES; i++)
      head = 256 * head + (i < name.length ? name.charCodeAt(i) : 0);
    return head;
  }
}
