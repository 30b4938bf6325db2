/** The planted bugs. Each guards a rule of safety, and its `find` must match exactly once in its file (bank.integration.test.ts). */
import { ASSERTIONS } from "./bank-assertions.js";
import { BALANCE } from "./bank-balance.js";
import { CLIENT } from "./bank-client.js";
import { OUTSIDE_WORLD } from "./bank-effects.js";
import { FEED } from "./bank-feed.js";
import { IMPORTS } from "./bank-imports.js";
import { LEADER_WORK } from "./bank-leader-work.js";
import { SHARD_LIMITS } from "./bank-limits.js";
import { LOG } from "./bank-log.js";
import { MACHINE_SPLITS } from "./bank-machine-splits.js";
import { MASTERS } from "./bank-masters.js";
import { MOVES } from "./bank-moves.js";
import { EXACTLY_ONCE } from "./bank-once.js";
import { RAFT } from "./bank-raft.js";
import { RECOVERY } from "./bank-recovery.js";
import { RELEASES } from "./bank-releases.js";
import { RIGHTS } from "./bank-rights.js";
import { SEALS } from "./bank-seals.js";
import { SPLITS } from "./bank-splits.js";
import type { Mutant } from "./mutant.js";

export const MUTANTS: readonly Mutant[] = [
  ...RAFT,
  ...LOG,
  ...MASTERS,
  ...MOVES,
  ...RECOVERY,
  ...BALANCE,
  ...EXACTLY_ONCE,
  ...LEADER_WORK,
  ...OUTSIDE_WORLD,
  ...RELEASES,
  ...RIGHTS,
  ...SPLITS,
  ...MACHINE_SPLITS,
  ...SEALS,
  ...SHARD_LIMITS,
  ...FEED,
  ...CLIENT,
  ...IMPORTS,
  ...ASSERTIONS,
];
