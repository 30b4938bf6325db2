/** Exponential backoff: `firstMs`, doubled for each of the earlier `failures`, up to `maxMs`. Callers add jitter. */
export function backoffMs(firstMs: number, maxMs: number, failures: number): number {
  // Without the bound the factor would become Infinity, and a `firstMs` of 0 would give NaN.
  return Math.min(firstMs * 2 ** Math.min(failures, 53), maxMs);
}
