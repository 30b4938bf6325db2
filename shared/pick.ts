/**
 * Returns an object with the named fields of `value`, in the given order. The result's type excludes null. This suits
 * decoded protobuf messages. Their types allow null, but a number, string, boolean or list is never null: a field that
 * was not sent has its default value.
 */
export function pick<T extends object, K extends keyof T>(value: T, ...keys: readonly K[]): Picked<T, K> {
  return Object.fromEntries(keys.map((key) => [key, value[key]])) as Picked<T, K>;
}

type Picked<T, K extends keyof T> = { [Key in K]-?: NonNullable<T[Key]> };
