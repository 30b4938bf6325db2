/**
 * Raises the feature level of shard 0 as soon as all masters support a higher one, and the hosts allow it
 * (master/plan/facts/host-levels.ts).
 *
 * Invariants: a master that is silent, or has not reported its version, counts as level 0. The level is never lowered,
 * so masters of older versions cannot take part afterwards (version-guard.ts).
 */
import type { Logger } from "../../shared/env/env.js";
import { versionOfLevel } from "../../shared/types/features.js";
import { featureLevelNoteLines, type PlanView } from "../plan/index.js";
import type { MasterMemberStatus } from "./master-members.js";
import type { MasterStore } from "./store.js";

type Member = Pick<MasterMemberStatus, "reachable" | "featureLevel">;

/** The highest level that all members support; 0 if one of them is unknown. */
export function commonFeatureLevel(members: readonly Member[]): number {
  const levels = members.map(({ reachable, featureLevel }) => (reachable ? featureLevel : 0));
  return levels.length === 0 ? 0 : Math.min(...levels);
}

/**
 * Raises the feature level to the highest that all masters and hosts support. `members` and `hostsLevel` must be read
 * in the same tick of the event loop as this call, so that they are current.
 */
export async function raiseFeatureLevel(
  store: Pick<MasterStore, "view" | "raiseFeatureLevel" | "commit">,
  members: readonly Member[],
  hostsLevel: number,
  wallClockMs: number,
): Promise<void> {
  const level = Math.min(commonFeatureLevel(members), hostsLevel);
  if (level <= store.view().featureLevel) return;
  await store.raiseFeatureLevel(level);
  const text = `feature level ${level} is in force: masters and hosts need version ${versionOfLevel(level)} or later`;
  const event = { kind: "appendEvent", severity: "info", event: "masters.level" } as const;
  await store.commit({ ...event, subject: "", text, atMs: wallClockMs });
}

/**
 * Logs which hosts keep the feature level from rising, or are too old for the level. It logs whenever the list of these
 * hosts changes.
 */
export class OutdatedHostLogger {
  readonly #logger: Pick<Logger, "warn">;
  #lines: readonly string[] = [];

  constructor(logger: Pick<Logger, "warn">) {
    this.#logger = logger;
  }

  write(view: PlanView | undefined): void {
    // A new leader has not heard all hosts yet.
    if (view === undefined || view.detector.mode === "warming") return;
    const lines = featureLevelNoteLines(view);
    for (const text of lines) if (!this.#lines.includes(text)) this.#logger.warn({ text }, "versions of hosts");
    this.#lines = lines;
  }
}
