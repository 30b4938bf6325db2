/**
 * Remembers which methods are known to be quick. If a host falls silent during the call of such a method, the call is
 * unlikely to have blocked that host, so it can move on to another host (hosts/fate.ts).
 *
 * Only answered calls are recorded, so the table cannot have more entries than the application has methods.
 */

/** A command or query of an object type, or the `lookup` of an app. */
export interface MethodName {
  readonly type: string;
  readonly name: string;
}

/** After a slow call, a method needs this many quick calls in a row to count as quick again. */
const PROBATION_CALLS = 100;

/**
 * Tracks which application methods have been answered quickly. A call of such a method can safely move from a silent
 * host to another host, because the call is unlikely to have blocked the silent host.
 */
export class QuickMethods {
  /** For each method, by type and name: how many more quick calls it needs before it counts as quick. */
  readonly #needed = new Map<string, Map<string, number>>();

  has({ type, name }: MethodName): boolean {
    return this.#needed.get(type)?.get(name) === 0;
  }

  onAnswer({ type, name }: MethodName, wasSlow: boolean): void {
    const methods = this.#needed.get(type) ?? new Map<string, number>();
    const before = methods.get(name);
    const needed = wasSlow ? PROBATION_CALLS : Math.max(0, (before ?? 0) - 1);
    if (needed !== before) this.#needed.set(type, methods.set(name, needed));
  }
}
