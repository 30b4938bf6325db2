/**
 * Tells the watches of one replica when the part of the state that they read changes: an object, or a key of a state
 * machine. It is not part of the replicated state.
 *
 * Invariant: observers are called while an entry is applied, so they must only note work for later, and not do it.
 */

/** Calls each observer once, at the next change of its subject. */
export class Observers<Subject> {
  readonly #idOf: (subject: Subject) => string;
  readonly #byId = new Map<string, Set<() => void>>();

  constructor(idOf: (subject: Subject) => string) {
    this.#idOf = idOf;
  }

  get isEmpty(): boolean {
    return this.#byId.size === 0;
  }

  /** Adds an observer of a subject, which need not exist. Returns the function that removes the observer. */
  add(subject: Subject, observer: () => void): () => void {
    const id = this.#idOf(subject);
    const observers = this.#byId.getOrInsert(id, new Set()).add(observer);
    return () => {
      observers.delete(observer);
      if (observers.size === 0 && this.#byId.get(id) === observers) this.#byId.delete(id);
    };
  }

  /** Must be called whenever a subject changes, or is removed. */
  notify(subject: Subject): void {
    if (!this.isEmpty) this.#notify(this.#idOf(subject));
  }

  /** Must be called when any subject may have changed. */
  notifyAll(): void {
    for (const id of this.#byId.keys()) this.#notify(id);
  }

  #notify(id: string): void {
    const observers = this.#byId.get(id);
    if (observers === undefined) return;
    this.#byId.delete(id);
    for (const observer of observers) observer();
  }
}
