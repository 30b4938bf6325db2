/**
 * An async iterator that has no queue of its own. Its owner keeps the items, and so decides which of them a slow reader
 * gets.
 */
export class WaitingIterator<Item> implements AsyncIterator<Item> {
  readonly #take: (isEnded: boolean) => Item | undefined;
  readonly #leave: () => void;
  /** One callback for each `next` that waits. */
  readonly #waiting: (() => void)[] = [];
  #isEnded = false;

  /** `take` removes and returns the next item, if there is one. `leave` is called when the reader leaves its loop. */
  constructor(take: (isEnded: boolean) => Item | undefined, leave: () => void) {
    this.#take = take;
    this.#leave = leave;
  }

  /** Call it when `take` may have a new item. */
  wake(): void {
    for (const resolve of this.#waiting.splice(0)) resolve();
  }

  /** The iteration ends as soon as `take` returns nothing. */
  end(): void {
    this.#isEnded = true;
    this.wake();
  }

  async next(): Promise<IteratorResult<Item>> {
    for (;;) {
      const value = this.#take(this.#isEnded);
      if (value !== undefined) return { done: false, value };
      if (this.#isEnded) return { done: true, value: undefined };
      await new Promise<void>((resolve) => this.#waiting.push(resolve));
    }
  }

  return(): Promise<IteratorResult<Item>> {
    this.#leave();
    this.end();
    return Promise.resolve({ done: true, value: undefined });
  }
}
