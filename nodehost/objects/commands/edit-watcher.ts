/** Watches, through proxies, whether a command reads what it has changed in the copies of rows (fetched-rows.ts). */
import { isDeepStrictEqual } from "node:util";
import { isMap, isPlain, isSet } from "../../../shared/objects/value-kinds.js";

/**
 * The methods that change an array, a Map or a Set. They read their container too, which is no use of an earlier edit.
 * `pop` and `shift` are missing, because they are also a way to read an element of a copy.
 */
const MUTATORS: ReadonlySet<unknown> = new Set(
  "push unshift splice sort reverse fill copyWithin set add delete clear".split(" "),
);

const EMPTY_VALUES: readonly unknown[] = [null, false, 0, 0n, "", [], {}, new Map(), new Set()];

/** Records the edits of some values, and whether any edit is read. Edits of a Date or a byte array are not seen. */
export class EditWatcher {
  isEditRead = false;
  /** The `root` of each value that was edited at any depth. */
  readonly editedRoots = new Set<object>();
  /** The numbers and strings that were assigned, or that a method in `MUTATORS` has returned. */
  readonly assigned: unknown[] = [];
  /** The edited keys of each container. Only those of a plain object are told apart. */
  readonly #edits = new Map<object, Set<unknown>>();
  readonly #proxies = new Map<unknown, object>();
  #lastRead: readonly unknown[] = [];

  watch(value: unknown, root: object): unknown {
    if (!isPlain(value) && !Array.isArray(value) && !isMap(value) && !isSet(value)) return value;
    const handler: ProxyHandler<object> = {
      get: (target, key) => this.#get(target, key, root),
      has: (target, key) => Reflect.has(this.#read(target, key), key),
      ownKeys: (target) => Reflect.ownKeys(this.#read(target)),
      getOwnPropertyDescriptor: (target, key) => Reflect.getOwnPropertyDescriptor(this.#read(target, key), key),
      set: (target, key, item) => {
        if (!this.#fillsInDefault(target, key, item)) this.#edit(target, key, root, item);
        return Reflect.set(target, key, item);
      },
      deleteProperty: (target, key) => Reflect.deleteProperty(this.#edit(target, key, root), key),
    };
    return this.#proxies.getOrInsertComputed(value, () => new Proxy(value, handler));
  }

  /** True for `row.tags ??= []`, which says nothing that a later `get` would miss. */
  #fillsInDefault(target: object, key: string | symbol, item: unknown): boolean {
    const [readTarget, readKey] = this.#lastRead;
    const wasFoundAbsent = readTarget === target && readKey === key && (Reflect.get(target, key) ?? null) === null;
    return wasFoundAbsent && EMPTY_VALUES.some((empty) => isDeepStrictEqual(item, empty));
  }

  /** Forgets the edits so far, because they have been stored. */
  clear(): void {
    this.isEditRead = false;
    this.editedRoots.clear();
    this.assigned.length = 0;
    this.#edits.clear();
  }

  #get(target: object, key: string | symbol, root: object): unknown {
    const value: unknown = Reflect.get(target, key);
    if (typeof value !== "function" || isPlain(target)) {
      this.#read(target, key);
      return this.watch(value, root);
    }
    if (MUTATORS.has(key)) {
      return (...args: unknown[]) => {
        const result: unknown = Reflect.apply(value, target, args);
        this.#edit(target, key, root, result);
        // The elements that `splice` returns are a result of the edit.
        if (Array.isArray(result)) this.#edit(result, key, root);
        return this.watch(result, root);
      };
    }
    this.isEditRead ||= key === "pop" || key === "shift";
    // The other methods of an array read it through the proxy.
    if (Array.isArray(target) || key === "constructor") return value;
    return (...args: unknown[]) => {
      // Only `get` returns a watched value. The others, such as `forEach`, could read any edit unseen.
      this.isEditRead ||= key === "get" ? this.#edits.has(target) : this.#edits.size > 0;
      return this.watch(Reflect.apply(value, target, args), root);
    };
  }

  #read(target: object, key?: string | symbol): object {
    this.#lastRead = [target, key];
    const keys = this.#edits.get(target);
    this.isEditRead ||= keys !== undefined && (key === undefined || keys.has(key) || !isPlain(target));
    return target;
  }

  #edit(target: object, key: string | symbol, root: object, value?: unknown): object {
    this.#edits.getOrInsertComputed(target, () => new Set()).add(key);
    this.editedRoots.add(root);
    if (typeof value === "string" || typeof value === "bigint" || Number.isFinite(value)) this.assigned.push(value);
    return target;
  }
}
