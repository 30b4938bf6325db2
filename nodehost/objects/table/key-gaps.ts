/**
 * Lets a scan skip deleted keys. A sorted source of keys, such as LMDB, keeps a deleted key for a while, so the reader
 * must filter it out: the key is "hidden". A scan remembers each run of consecutive hidden keys as a "gap", and later
 * scans jump over the gap.
 *
 * Without gaps, repeatedly taking and deleting the first key would take quadratic time, because each scan would read
 * all the deleted keys again.
 *
 * Invariants: gaps do not overlap. Scans jump over the keys in a gap, so when such a key must be found in the source
 * again, the owner calls `reveal` or `clear`.
 */
import { type KeyRange, SortedKeys } from "../../../shared/collections/sorted-keys.js";

/** The keys from `from` (inclusive) to `to` (exclusive). */
interface Gap {
  readonly from: string;
  readonly to: string;
}

/** A sorted set of keys that still contains deleted keys, which are "hidden". */
export interface SortedKeySource {
  /** Returns the keys of the range in its scan direction, including the hidden keys. */
  read(range: KeyRange): Iterable<string>;
  isHidden(key: string): boolean;
}

/** Remembers the runs of hidden (deleted) keys in a `SortedKeySource` as gaps, so that later scans can skip them. */
export class KeyGaps {
  #starts = new SortedKeys();
  readonly #ends = new Map<string, string>();

  /**
   * Yields the keys of the range that are not hidden. It skips the known gaps (runs of hidden keys) without reading
   * them.
   */
  *scan(source: SortedKeySource, range: KeyRange): Generator<string> {
    // A gap is a remembered run of hidden (deleted) keys. If the range starts with hidden keys, extend their gap back
    // to the bound at which the scan starts. The next scan from that bound can then skip the gap before it reads
    // anything.
    const bound = range.reverse === true ? range.to : (range.from ?? "");
    let start = bound === undefined ? undefined : (this.#touching(bound) ?? { from: bound, to: bound });
    let run: Gap | undefined;
    for (let rest: KeyRange | undefined = start ? behind(start, range) : range; rest !== undefined;) {
      const keys = source.read(rest);
      rest = undefined;
      for (const key of keys) {
        if (!source.isHidden(key)) {
          if (run !== undefined) this.#add(run);
          run = undefined;
          start = undefined;
          yield key;
          continue;
        }
        const gap = this.#around(key);
        run = joined(run ?? start, gap ?? { from: key, to: `${key}\0` });
        if (gap === undefined) continue;
        rest = behind(gap, range);
        break;
      }
    }
    if (run !== undefined) this.#add(run);
  }

  /** Removes a key that is no longer hidden from its gap, so that scans find the key in the source again. */
  reveal(key: string): void {
    const gap = this.#around(key);
    if (gap === undefined) return;
    this.#delete(gap.from);
    this.#add({ from: gap.from, to: key });
    this.#add({ from: `${key}\0`, to: gap.to });
  }

  clear(): void {
    if (this.#ends.size === 0) return;
    this.#starts = new SortedKeys();
    this.#ends.clear();
  }

  #around(key: string): Gap | undefined {
    const gap = this.#touching(key);
    return gap?.to === key ? undefined : gap;
  }

  /** The gap that contains the key, or else a gap that ends at the key. */
  #touching(key: string): Gap | undefined {
    if (this.#ends.size === 0) return undefined;
    for (const from of this.#starts.within({ to: `${key}\0`, reverse: true })) {
      const to = this.#ends.get(from) ?? from;
      return key <= to ? { from, to } : undefined;
    }
    return undefined;
  }

  /** Adds a gap, and replaces the gaps that begin within it. */
  #add(gap: Gap): void {
    if (gap.from >= gap.to) return;
    for (const from of [...this.#starts.within(gap)]) if (from !== gap.from) this.#delete(from);
    if (!this.#ends.has(gap.from)) this.#starts.add(gap.from);
    this.#ends.set(gap.from, gap.to);
  }

  #delete(from: string): void {
    this.#starts.delete(from);
    this.#ends.delete(from);
  }
}

/** Returns the part of the range that lies beyond the gap, in the range's scan direction. */
function behind(gap: Gap, { from, to, reverse }: KeyRange): KeyRange {
  return reverse === true ? { from, to: gap.from, reverse } : { from: gap.to, to, reverse };
}

function joined(a: Gap | undefined, b: Gap): Gap {
  return a === undefined ? b : { from: a.from < b.from ? a.from : b.from, to: a.to > b.to ? a.to : b.to };
}
