/** Tells the developer about a problem in code that has no logger, such as a client. */
export function emitProcessWarning(text: string): void {
  process.emitWarning(text, "DrumlineWarning");
}
