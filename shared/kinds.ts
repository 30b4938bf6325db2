/**
 * Type checks that replace `instanceof` for values that come from applications. Such a value may come from another
 * JavaScript realm, such as the `vm` context of a test runner, which has its own built-in classes.
 */

/** True for any object, including an array. False for null and for functions. */
export function isObject(value: unknown): value is object {
  return typeof value === "object" && value !== null;
}

/** True for a Uint8Array or Buffer of any realm. */
export function isBytes(value: unknown): value is Uint8Array {
  if (value instanceof Uint8Array) return true;
  return ArrayBuffer.isView(value) && Reflect.get(value, Symbol.toStringTag) === "Uint8Array";
}

/** True for an Error of any realm. */
export function isError(value: unknown): value is Error {
  if (value instanceof Error) return true;
  return typeof value === "object" && Object.prototype.toString.call(value) === "[object Error]";
}
