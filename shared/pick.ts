/**
 * Returns an object with the named fields of `value`, in the given order. Unlike a spread, it also copies the zeros of a
 * decoded Protobuf message, which are on its prototype.
 */
export function pick<T extends object, K extends keyof T>(value: T, ...keys: readonly K[]): Pick<T, K> {
  return Object.fromEntries(keys.map((key) => [key, value[key]])) as Pick<T, K>;
}
