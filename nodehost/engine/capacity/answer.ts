/**
 * One table that says whether a replica may write, for each shortage of its host. The monitors in this folder only
 * measure the shortages. The table gives one `Answer` per replica, and that answer governs proposals, calls of objects,
 * leader handovers, entries from leaders on other hosts, and reports.
 *
 * If several shortages apply, the strictest row decides, and among equally strict rows the first row decides.
 *
 * There is one exception: the rows with the cause "log" do not restrict the writes of objects if any other row applies.
 * For example, if the heap is full and the log is too long, objects may still delete, because deleting frees the heap.
 */
import type { AcceptedWriteKinds, WriteRefusalCause } from "../../../shared/types/capacity.js";

/**
 * Who makes a write; selects a column of `CAPACITY_SHORTAGE_POLICIES`. "objects" are replicated objects. They have
 * their own column because they can tell deletions from other writes even on a full disk. All other entries count as
 * "others".
 */
export type WriterKind = "objects" | "others";

/**
 * Whether a leader that is short of disk space transfers its leadership:
 * - "atOnce": whenever the leader has something to write, it looks for a voter with free space to take over. A replica
 *   with this shortage also refuses to take over from another leader.
 * - "paced": like "atOnce", but the leader starts only after it has refused a write. It pauses between its attempts, so
 *   that deletions can be committed.
 */
export type HandoverPolicy = "never" | "atOnce" | "paced";

interface Row extends Record<WriterKind, AcceptedWriteKinds> {
  readonly cause: WriteRefusalCause;
  readonly handover: HandoverPolicy;
  /** True if the replica accepts entries from a leader on another host, and false if it drops them. */
  readonly takesEntries: boolean;
}

type Cells = [WriteRefusalCause, AcceptedWriteKinds, AcceptedWriteKinds, HandoverPolicy, boolean];

function row([cause, objects, others, handover, takesEntries]: Cells): Row {
  return { cause, objects, others, handover, takesEntries };
}

/** For each shortage of disk, log or memory: which writes a replica still accepts, and whether its leadership moves. */
// biome-ignore format: the columns are aligned
export const CAPACITY_SHORTAGE_POLICIES = {
  //                     cause     objects      others       handover  takes entries
  // The host's log is long, and the replica keeps more than its share of it (`overfillsLog`: far more).
  fillsLog:         row(["log",    "nothing",   "nothing",   "never",  true]),
  overfillsLog:     row(["log",    "nothing",   "nothing",   "never",  false]),
  // The disk of the log has space only for terms and votes.
  logFull:          row(["disk",   "nothing",   "nothing",   "atOnce", false]),
  // The heap, or the process memory, is full on the host of any member that stores the shard's data. These two rows
  // apply only to Drumline's built-in in-memory state machines.
  heapFull:         row(["heap",   "deletions", "deletions", "never",  true]),
  memoryFull:       row(["memory", "deletions", "deletions", "never",  true]),
  // The log has space only for the entries in flight.
  logShort:         row(["disk",   "deletions", "nothing",   "atOnce", true]),
  // The host is using its disk reserve. In addition, either little of the reserve is left, or the state machine's file
  // has no free pages, so that writes could make the file grow.
  onReserve:        row(["disk",   "deletions", "all",       "paced",  true]),
  // The replica keeps more than its share of the log, and cannot compact: the disk has no space for its snapshot.
  snapshotRefused:  row(["disk",   "deletions", "nothing",   "atOnce", true]),
  // The log is long although few of its bytes are still needed: compaction does not keep up.
  logCrowded:       row(["log",    "nothing",   "nothing",   "never",  true]),
  // The disk has no space for the state machine's data, or for the snapshot that the replica needs.
  stateStuck:       row(["disk",   "nothing",   "nothing",   "atOnce", true]),
} as const;

/** A kind of shortage of disk, log or memory: the name of a row of `CAPACITY_SHORTAGE_POLICIES`. */
export type CapacityShortage = keyof typeof CAPACITY_SHORTAGE_POLICIES;

/** Which writes are accepted. `shortage` names the row of `CAPACITY_SHORTAGE_POLICIES` that restricts them. */
type Verdict =
  { readonly accepts: "all" } | { readonly accepts: "deletions" | "nothing"; readonly shortage: CapacityShortage };

/**
 * The decision for one replica: which writes it accepts, whether it transfers its leadership, and whether it takes
 * entries from a leader on another host.
 */
export type Answer = Verdict & Pick<Row, "handover" | "takesEntries">;

const ACCEPTS_ALL: Answer = { accepts: "all", handover: "never", takesEntries: true };
const ORDER = Object.keys(CAPACITY_SHORTAGE_POLICIES) as CapacityShortage[];

/**
 * Combines the rows of `CAPACITY_SHORTAGE_POLICIES` that apply to a replica into one decision. `hasRefused` is true if
 * the replica has refused an object write since its disk became full.
 */
export function decideShortagePolicy(
  shortages: readonly CapacityShortage[],
  writer: WriterKind,
  hasRefused: boolean,
): Answer {
  if (shortages.length === 0) return ACCEPTS_ALL;
  const present = ORDER.filter((shortage) => shortages.includes(shortage));
  const rows = present.map((shortage) => CAPACITY_SHORTAGE_POLICIES[shortage]);
  const serious = present.filter((shortage) => CAPACITY_SHORTAGE_POLICIES[shortage].cause !== "log");
  const deciding = writer === "objects" && serious.length > 0 ? serious : present;
  const verdictOf = (accepts: "deletions" | "nothing"): Verdict | undefined => {
    const shortage = deciding.find((one) => CAPACITY_SHORTAGE_POLICIES[one][writer] === accepts);
    return shortage && { accepts, shortage };
  };
  const has = (handover: HandoverPolicy): boolean => rows.some((one) => one.handover === handover);
  return {
    ...(verdictOf("nothing") ?? verdictOf("deletions") ?? ACCEPTS_ALL),
    handover: hasRefused && has("paced") ? "paced" : has("atOnce") ? "atOnce" : "never",
    takesEntries: rows.every(({ takesEntries }) => takesEntries),
  };
}
