/** The lines with which walk-main.ts tells walk.ts how far it got. An exit code could also come from Node or a preload. */
export const WalkStep = {
  /** The next thing that the child does is to open the environment. A crash after this line is caused by its pages. */
  Begun: "drumline walk: begun\n",
  Sound: "drumline walk: sound\n",
  Damaged: "drumline walk: damaged\n",
  /** The operating system has refused something, which says nothing about the pages. */
  Hindered: "drumline walk: hindered\n",
} as const;
