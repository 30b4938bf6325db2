/**
 * Chooses the amount of work of a test. `npm test` and `test:more` use the quick volume, `test:sim` and `test:long` the
 * long one. CI uses the long volume for files below test/; `npm run test:long -- WORD` does so for any file.
 */

export function volume<T>(quick: T, long: T): T {
  return process.env["DRUMLINE_TEST_LONG"] === "1" ? long : quick;
}

/** For exhaustive tests: selects every n-th case with the quick volume, and all cases with the long one. */
export function isChosen(index: number, every: number): boolean {
  return index % volume(every, 1) === 0;
}
