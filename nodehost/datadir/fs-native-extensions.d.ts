/** Types for the only function that is used of this package, which ships none. */
declare module "fs-native-extensions" {
  /**
   * Locks the whole file in the kernel. False if another descriptor holds the lock. Closing the descriptor releases it.
   */
  export function tryLock(fd: number): boolean;
}
