/**
 * Lets the watches of a state machine sleep until a command changes the key that their query reads.
 *
 * Invariant: in doubt, a watch runs again. So a method that throws, or returns something else than it should, costs only time.
 */
import { Observers } from "../../shared/collections/observers.js";
import type { WatchTrigger } from "../../shared/types/watched-value.js";
import { callStateMachineAndReportErrors } from "./machine-errors.js";
import type { Result } from "./state-machine.js";
import type { RsmOptions } from "./types.js";

/** The keys for which the watches of one replica wait. */
export class WatchedKeys {
  readonly observers = new Observers<string>(String);
  readonly #owner: Pick<RsmOptions, "machine" | "sink">;

  constructor(owner: Pick<RsmOptions, "machine" | "sink">) {
    this.#owner = owner;
  }

  /** Resolves to undefined if the query may read any key. Never rejects. */
  async triggerOf(query: unknown): Promise<WatchTrigger | undefined> {
    const { machine } = this.#owner.machine;
    if (machine.changedKeys === undefined) return undefined;
    const key = await Promise.resolve(this.#call("keyOfQuery", () => machine.keyOfQuery?.(query))).catch(() => {});
    return typeof key === "string" ? (wake) => this.observers.add(key, wake) : undefined;
  }

  /** Must be called for each command that was applied. */
  onApplied(cmd: Uint8Array, result: Result): void {
    if (this.observers.isEmpty) return;
    const keys = this.#call("changedKeys", () => this.#owner.machine.machine.changedKeys?.(cmd, result));
    if (isKeyList(keys)) for (const key of keys) this.observers.notify(key);
    else this.observers.notifyAll();
  }

  #call<T>(method: string, call: () => T): T | undefined {
    try {
      return callStateMachineAndReportErrors(this.#owner.sink, method, call);
    } catch {
      return undefined;
    }
  }
}

export function isKeyList(keys: unknown): keys is readonly string[] {
  return Array.isArray(keys) && keys.every((key) => typeof key === "string");
}
