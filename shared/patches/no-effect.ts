/**
 * This folder holds all code that changes the application's process, or relies on private parts of Node. Each patch
 * checks that it works, and has a section in docs/reference/patches.md. If a process only calls `connect`, the only
 * patch that applies to it is the one in empty-context.ts.
 */

/**
 * Warns that a patch does not work in this process. It emits a process warning instead of logging, because the cause is
 * Node, its flags or another library.
 */
export function warnPatchIneffective(patch: string, consequence: string): void {
  const text = `${patch} has no effect in this process: ${consequence}. See docs/reference/patches.md of drumline`;
  process.emitWarning(text, "DrumlineWarning");
}
