/** Converts a producer that pushes items to an iterable, from which a reader pulls the items. */

/**
 * Runs `produce` and yields the items that it passes to `send`. `send` resolves when the consumer asks for the next
 * item, and rejects once the consumer has stopped iterating. The iteration ends when `produce` resolves, and throws
 * when it rejects. Each `send` must be awaited before the next one.
 */
export async function* producerToIterable<T>(
  produce: (send: (item: T) => Promise<void>) => Promise<unknown>,
): AsyncGenerator<T> {
  type Offer = { readonly item: T; readonly taken: () => void; readonly refuse: (error: Error) => void };
  let offer: Offer | undefined;
  let wake = (): void => {};
  let isOver = false;
  const left = (): Error => new Error("the reader has left");
  const send = (item: T): Promise<void> =>
    new Promise((taken, refuse) => {
      if (isOver) return refuse(left());
      offer = { item, taken, refuse };
      wake();
    });
  const produced = produce(send);
  const end = (): void => {
    isOver = true;
    wake();
  };
  produced.then(end, end);
  try {
    while (offer !== undefined || !isOver) {
      if (offer === undefined) await new Promise<void>((resolve) => (wake = resolve));
      else {
        yield offer.item;
        offer.taken();
        offer = undefined;
      }
    }
    await produced;
  } finally {
    isOver = true;
    offer?.refuse(left());
  }
}
