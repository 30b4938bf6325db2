/**
 * How the replica layer splits the shard of a custom or key-value state machine (docs/internals/splitting.md). Objects have
 * their own entries, because they must first deliver their messages.
 *
 * Each step of the parent or a child is a no-op entry, whose command is the byte 4 and a `SplitStep`. The state is part of the
 * header of a snapshot.
 *
 * Invariants:
 * - Only an open shard passes commands to its state machine, or changes its sessions. So all replicas of a frozen parent
 *   give their children the same state and sessions, whatever they have applied since the freeze.
 * - Only a log entry ends a freeze, and a retired shard stays retired.
 * - The split id never decreases, so a late step of an earlier split changes nothing.
 */
import { ByteReader, ByteWriter } from "../../shared/codec/bytes.js";
import { type Infer, list, oneOf, orUndefined, record, u32, u64 } from "../../shared/codec/record.js";
import type { Entry } from "../../shared/raft/block.js";
import { SPLIT_PHASES } from "../../shared/types/split.js";

const COMMAND_BYTE = 4;
/** The records have only one version. */
export const SPLIT_FORMAT = 1;
const Children = list(record({ shardId: u64, firstSlot: u32 }));
const Slots = record({ firstSlot: u32, lastSlot: u32 });

/** The slots of a child, and those that its parent had. */
const ChildSlots = record({ own: Slots, parent: Slots });
export type InheritedSlots = Infer<typeof ChildSlots>;

/** One step that the masters have requested. Only `retire` has children. */
const SplitStep = record({ kind: oneOf(["freeze", "thaw", "retire"]), splitId: u64, children: Children });
export type SplitStep = Infer<typeof SplitStep>;

/** A shard's record of its last split. A frozen parent has the phase "sealed", because it has no messages to deliver. */
export const SplitState = record({
  splitId: u64,
  phase: oneOf(SPLIT_PHASES),
  /** The entry that has frozen or retired the shard. A child begins at the freeze of its parent, and keeps that index. */
  index: u64,
  term: u64,
  /** Set in the phase "retired". */
  children: Children,
  /** Set in the phase "born". */
  slots: orUndefined(ChildSlots),
});
export type SplitState = Infer<typeof SplitState>;

export const NEVER_SPLIT: SplitState = { splitId: 0, phase: "open", index: 0, term: 0, children: [], slots: undefined };

export function encodeSplitStep(step: SplitStep): Uint8Array {
  const w = new ByteWriter(64).u8(COMMAND_BYTE);
  SplitStep.write(w, step, SPLIT_FORMAT);
  return w.finish();
}

/** Returns the state after a no-op entry. It is `split` itself unless the entry is a step that takes effect. */
export function splitStateAfter(split: SplitState, { cmd, index, term }: Entry): SplitState {
  if (cmd[0] !== COMMAND_BYTE) return split;
  const { kind, splitId, children } = SplitStep.read(new ByteReader(cmd, 1), SPLIT_FORMAT);
  if (split.phase === "retired" || splitId < split.splitId) return split;
  const isKnown = splitId === split.splitId;
  if (kind === "thaw")
    return isKnown && split.phase === "open" ? split : { ...split, splitId, phase: "open", slots: undefined };
  if (kind === "freeze") return isKnown ? split : { ...NEVER_SPLIT, splitId, phase: "sealed", index, term };
  return isKnown && split.phase === "sealed" ? { ...split, phase: "retired", index, term, children } : split;
}
