/** A buffer for one item: a newer item replaces an unread one. */
export class LatestValue<Item> {
  #item: { readonly item: Item } | undefined;
  #end: { readonly error?: unknown } | undefined;
  #wake: () => void = () => {};

  put(item: Item): void {
    this.#item = { item };
    this.#wake();
  }

  /**
   * Makes `read` finish once it has yielded the last item. If `error` is given, `read` throws it instead of returning.
   * Only the first call of `end` counts.
   */
  end(error?: unknown): void {
    this.#end ??= error === undefined ? {} : { error };
    this.#wake();
  }

  async *read(): AsyncGenerator<Item> {
    for (;;) {
      const next = this.#item;
      this.#item = undefined;
      if (next !== undefined) yield next.item;
      else if (this.#end === undefined) {
        await new Promise<void>((resolve) => {
          this.#wake = resolve;
        });
      } else if ("error" in this.#end) throw this.#end.error;
      else return;
    }
  }
}
