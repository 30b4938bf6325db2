/**
 * An async iterator without a queue. The code that creates it keeps the items and hands them out through a callback,
 * and so decides which items a slow consumer gets.
 */
export class PullIterator<Item> implements AsyncIterator<Item> {
  readonly #take: (isEnded: boolean) => Item | undefined;
  readonly #leave: () => void;
  /** One callback for each `next` that waits. */
  readonly #waiting: (() => void)[] = [];
  #isEnded = false;

  /** `take` removes and returns the next item, if there is one. `leave` is called when the consumer stops iterating. */
  constructor(take: (isEnded: boolean) => Item | undefined, leave: () => void) {
    this.#take = take;
    this.#leave = leave;
  }

  /** Resumes the waiting `next` calls. Call this method whenever `take` may have a new item. */
  wake(): void {
    for (const resolve of this.#waiting.splice(0)) resolve();
  }

  /** Ends the iteration once the remaining items are consumed, that is, as soon as `take` returns undefined. */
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
