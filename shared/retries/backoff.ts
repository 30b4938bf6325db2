/** Exponential backoff: `firstMs`, doubled for each of the earlier `failures`, up to `maxMs`. Callers add jitter. */
export function backoffMs(firstMs: number, maxMs: number, failures: number): number {
  // The exponent is capped because the factor could otherwise become Infinity, and a `firstMs` of 0 would then give
  // NaN.
  return Math.min(firstMs * 2 ** Math.min(failures, 53), maxMs);
}
