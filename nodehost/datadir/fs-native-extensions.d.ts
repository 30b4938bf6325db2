/** This package ships no types, so this declares the only function that we use. */
declare module "fs-native-extensions" {
  /**
   * Locks the whole file in the kernel. False if another descriptor holds the lock. Closing the descriptor releases it.
   */
  export function tryLock(fd: number): boolean;
}
