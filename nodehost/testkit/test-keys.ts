/** The result of `TestObjects.keys`. Tests read it as an array. Code written for a client reads it as a generator. */

/**
 * Adds the methods of an async generator to the array `keys`. The generator awaits `begin` before it yields the first
 * key. The added methods are not enumerable, so that a test's deep comparison with a plain array still passes.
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
