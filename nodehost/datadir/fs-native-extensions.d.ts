/** The package ships no types, so this file declares the only function that we use. */
declare module "fs-native-extensions" {
  /**
   * Locks the whole file in the kernel. Returns false if another descriptor holds the lock. Closing `fd` releases the
   * lock.
   */
  export function tryLock(fd: number): boolean;
}
