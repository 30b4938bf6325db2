/**
 * Observes whether a synchronous function of the application reads the clock, `Math.random` or `getRandomValues`. For the
 * time of the call, those are replaced (docs/reference/patches.md). Other sources, such as `node:crypto` or a reference to `Date.now`
 * that a module has kept, show only when a second run gives another result.
 *
 * Invariants:
 * - Doubt counts as made up, which costs only a write.
 * - The clock is never shifted forward. A generator of ordered ids remembers the latest time, and would keep the shift.
 */
import { isDeepStrictEqual } from "node:util";

/** A value that picks one of two results at random passes as constant once in 2^32 tries. */
export const SAMPLES = 32;
/** A first value gets up to this many further runs within `FIRST_MS`, to reveal a rare result of an unobserved source. */
const FIRST_SAMPLES = 4_096;
const FIRST_MS = 20;
/** After this many reads in one run the clock is right again, because code may loop until the clock has caught up. */
const SHIFTED_READS_MAX = 100;

const TEMPORAL_READS = ["instant", "zonedDateTimeISO", "plainDateTimeISO", "plainDateISO", "plainTimeISO"];

/** A property of a built-in object, and its replacement. */
interface Replacement {
  readonly owner: object;
  readonly key: string;
  readonly real: unknown;
  readonly observed: unknown;
}

/** Runs functions while the clock and `Math.random` are replaced. */
export class SourceObserver {
  #replacements: readonly Replacement[] = [];
  #reads = 0;
  #backMs = 0;

  /**
   * Runs `make`, and says whether it has read a source. With `backMs`, it gets a clock that is this much behind, and
   * often the extremes of `Math.random`, so that the parts of its result which depend on them differ.
   */
  run<T>(make: () => T, backMs = 0): { readonly value: T; readonly hasRead: boolean } {
    // A test's fake timers, for example, replace the same functions.
    if (
      this.#replacements.length === 0 ||
      this.#replacements.some(({ owner, key, real }) => Reflect.get(owner, key) !== real)
    )
      this.#replacements = this.#prepare();
    [this.#reads, this.#backMs] = [0, backMs];
    // Nothing can be observed in a process that has frozen the built-in objects.
    for (const { owner, key, observed } of this.#replacements) if (!Reflect.set(owner, key, observed)) this.#reads += 1;
    try {
      return { value: make(), hasRead: this.#reads > 0 };
    } finally {
      // A module that was loaded meanwhile may keep a replacement, which must not stay shifted.
      this.#backMs = 0;
      for (const { owner, key, real } of this.#replacements) Reflect.set(owner, key, real);
    }
  }

  /** Like `run`, and also covers `Intl.DateTimeFormat.format` without a date. Replacing that getter takes microseconds. */
  runWithIntl<T>(make: () => T, backMs = 0): ReturnType<typeof this.run<T>> {
    const { prototype } = Intl.DateTimeFormat;
    const real = Object.getOwnPropertyDescriptor(prototype, "format") ?? {};
    function get(this: unknown) {
      const format = real.get?.call(this);
      return (date: unknown = Date.now()) => format(date);
    }
    Reflect.defineProperty(prototype, "format", { get });
    try {
      return this.run(make, backMs);
    } finally {
      Reflect.defineProperty(prototype, "format", real);
    }
  }

  /** Counts a read, and returns the milliseconds by which its result is behind. */
  #shift(): number {
    return ++this.#reads > SHIFTED_READS_MAX ? 0 : this.#backMs;
  }

  #prepare(): Replacement[] {
    const replace = (owner: object, key: string, observed: unknown) => ({
      owner,
      key,
      observed,
      real: Reflect.get(owner, key),
    });
    const [RealDate, realNow, realRandom] = [Date, Date.now, Math.random];
    const { formatToParts } = Intl.DateTimeFormat.prototype;
    const { getRandomValues } = Crypto.prototype;
    const now = (): number => realNow.call(RealDate) - this.#shift();
    const ObservedDate = new Proxy(RealDate, {
      apply: () => new RealDate(now()).toString(),
      construct: (target, args, newTarget) => Reflect.construct(target, args.length > 0 ? args : [now()], newTarget),
    });
    const { Now } = Object(Reflect.get(globalThis, "Temporal"));
    const ofTemporal = (Now === undefined ? [] : TEMPORAL_READS).map((key) => {
      const real = Now[key];
      return replace(Now, key, (zone: unknown) => real.call(Now, zone).subtract({ milliseconds: this.#shift() }));
    });
    return [
      replace(RealDate, "now", now),
      replace(globalThis, "Date", ObservedDate),
      // Libraries recognize a date by `constructor === Date`.
      replace(RealDate.prototype, "constructor", ObservedDate),
      replace(Math, "random", () => {
        const value = realRandom();
        return this.#shift() === 0 || (value > 0.25 && value < 0.75) ? value : Math.round(value) * (1 - Number.EPSILON);
      }),
      replace(Crypto.prototype, "getRandomValues", (...args: unknown[]) => {
        this.#reads += 1;
        return Reflect.apply(getRandomValues, crypto, args);
      }),
      replace(Intl.DateTimeFormat.prototype, "formatToParts", function (this: unknown, date: unknown = now()) {
        return Reflect.apply(formatToParts, this, [date]);
      }),
      ...ofTemporal,
    ];
  }
}

/** Judges the results of one `migrate` function. */
export class MigrationObserver {
  readonly #sources = new SourceObserver();
  /** The versions from which the function has converted a value. The first value of each is judged with more care. */
  readonly #met = new Set<number>();
  /** Once a result was made up, all are judged with more care, because two equal runs may be a coin toss. */
  #hasMadeUp = false;
  /**
   * True if a value has varied without a read that was observed. The source may be a clock, which hardly moves between
   * two runs, or a coin that usually falls on one side. So all results count as made up.
   */
  #variesUnseen = false;

  /** Runs `migrate`, which converts a value of the version `from`, and says whether it has made up a part of its result. */
  run<T>(from: number, migrate: () => T): { readonly value: T; readonly isMadeUp: boolean } {
    const isFirst = !this.#met.has(from);
    const isCareful = isFirst || this.#hasMadeUp;
    const { value, hasRead } = isCareful ? this.#sources.runWithIntl(migrate) : this.#sources.run(migrate);
    this.#met.add(from);
    const differs = (): boolean => !isDeepStrictEqual(migrate(), value);
    const varies = (): boolean => {
      for (let left = isCareful ? SAMPLES : 1; left > 0; left--) if (differs()) return true;
      if (!isFirst) return false;
      const endMs = performance.now() + FIRST_MS;
      for (let left = FIRST_SAMPLES; left > 0 && performance.now() < endMs; left--) if (differs()) return true;
      awaitNextMillisecond();
      return differs();
    };
    this.#variesUnseen ||= !hasRead && varies();
    const isMadeUp = hasRead || this.#variesUnseen;
    this.#hasMadeUp ||= isMadeUp;
    return { value, isMadeUp };
  }
}

/** Blocks for a moment, so that a clock which `observe` cannot replace moves between two runs. */
export function awaitNextMillisecond(): void {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1.1);
}
