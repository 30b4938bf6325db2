/**
 * A child process (walk-reader.ts) checks an LMDB environment, and prints these lines to report its progress to its
 * parent (walk.ts). Exit codes would be ambiguous, because Node or a preloaded module could also set them.
 */
export const LmdbCheckProgressLine = {
  /** The child is about to open the environment. A crash after this line is attributed to damaged pages. */
  Begun: "drumline walk: begun\n",
  Healthy: "drumline walk: sound\n",
  Damaged: "drumline walk: damaged\n",
  /** An error of the operating system stopped the child. That says nothing about the pages. */
  Hindered: "drumline walk: hindered\n",
} as const;
