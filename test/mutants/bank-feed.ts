/** Planted bugs of the change log and its feed (docs/internals/change-log.md). */
import type { Mutant } from "./mutant.js";

const LOG = "nodehost/objects/state/stores/change-log.ts";
const PAGE = "nodehost/objects/feed/feed-page-builder.ts";

const BUGS: readonly Mutant[] = [
  {
    id: "change-log-trims-too-much",
    seed: ["objects", 3],
    file: LOG,
    find: "const keptFrom = this.end - this.bytesMax;",
    replace: "const keptFrom = this.end - this.bytesMax / 4;",
    invariant: "a cursor expires although it is within the bound of the log",
  },
  {
    id: "feed-skips-what-was-trimmed",
    seed: ["objects", 3],
    file: "nodehost/objects/feed/feed-position.ts",
    find: "if (position.offset < log.start) {",
    replace:
      "if (position.offset < log.start) {\n    if (log.start > 0) return void Object.assign(position, { offset: log.start, seen: log.end, checksum: log.checksum });",
    invariant: "a reader that was away too long has a silent gap",
  },
  {
    id: "child-feeds-changes-of-its-sibling",
    seed: ["objects", 7],
    file: PAGE,
    find: "return firstSlot <= slot && slot <= lastSlot;",
    replace: "return firstSlot <= slot || slot <= lastSlot;",
    invariant: "after a split a mirror loses the objects of the other child",
  },
  {
    id: "cursor-passes-its-backlog",
    seed: ["objects", 2],
    file: "nodehost/objects/feed/feed.ts",
    find: "...oldestUndelivered(backlog, delivered)",
    replace: "...oldestUndelivered(backlog, delivered), offset: backlog.end, afterKey: undefined",
    invariant: "a reader that restarts while it catches up misses the rest of its backlog",
  },
  {
    id: "listing-drops-further-rows",
    seed: ["objects", 7],
    file: PAGE,
    find: "let last = from.part === undefined ? from : this.#addObject(from);",
    replace: "let last: Listing = { type: from.type, key: from.key };",
    invariant: "the first listing lacks the rows that did not fit into the first page of their object",
  },
];

export const FEED: readonly Mutant[] = BUGS.map((bug) => ({
  faults: "feed,split,crash,transfer",
  ...bug,
  objects: true,
}));
