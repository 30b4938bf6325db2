/** The result of `TestObjects.keys`. Tests read it as an array. Code written for a client reads it as a generator. */

/**
 * Adds the methods of an async generator to the array. `begin` runs before the generator's first key. The methods are
 * not enumerable, so the array still equals a plain one.
 */
export function keysAsArrayAndGenerator(keys: string[], begin: () => Promise<void>): readonly string[] {
  async function* read(): AsyncGenerator<string, void> {
    await begin();
    yield* keys.values();
  }
  const generator = read();
  return Object.defineProperties(keys, {
    next: { value: () => generator.next() },
    return: { value: () => generator.return() },
    throw: { value: (error: unknown) => generator.throw(error) },
    // Each loop starts from the first key, as it does over an array.
    [Symbol.asyncIterator]: { value: read },
  });
}
