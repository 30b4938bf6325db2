/**
 * Sums up the deployment in one sentence. `status` prints it, and the dashboard shows it as its headline.
 *
 * Invariant: the level is "ok" only if the masters know the state of every shard, and have no warning.
 */

import { sumOf } from "../../shared/collections/sum.js";
import { pluralize } from "../../shared/text/count.js";
import { levelOfState, type StateLevel } from "../../shared/text/state-levels.js";
import { AWAITS_RESTORE_TEXT } from "../../shared/types/deployment.js";
import type { Restriction } from "./shard-restrictions.js";
import type { ShardCountsByState } from "./shard-views.js";

/** The state of the whole deployment. */
export interface DeploymentVerdict {
  readonly level: StateLevel;
  readonly text: string;
}

/** The verdict of a master or a dashboard that gets no answer from a leading master. */
export const NO_LEADER_VERDICT: DeploymentVerdict = { level: "bad", text: "State unknown: no leading master answers" };

/** The findings from which the verdict follows. Most are fields of the status reply. */
export interface VerdictFacts {
  readonly mode: string;
  readonly shards: number;
  readonly shardStates: ShardCountsByState;
  /** True if the leading master is cut off from NATS. */
  readonly shardsUnknown: boolean;
  /** True while a new deployment refuses the application's calls. */
  readonly awaitsRestore?: boolean;
  readonly shardsRefusingWrites: number;
  readonly shardsNotSpread: number;
  readonly shardRestrictions: Readonly<Partial<Record<Restriction, number>>>;
  readonly hosts: Readonly<Record<string, number>>;
  /** The number of draining hosts that have no members left. */
  readonly hostsDrained: number;
  readonly masters: readonly { readonly reachable: boolean }[];
  readonly keyspaces: readonly { readonly problems: readonly string[] }[];
  readonly stalledReplicas: string[];
  readonly shardNotes: string[];
  readonly hostNotes: string[];
  readonly overloadNotes: string[];
  readonly heapNotes: string[];
  readonly diskNotes: string[];
  readonly networkNotes: string[];
  readonly backup?: { readonly needsAttention: boolean } | undefined;
  readonly certificates?: { readonly needsAttention: boolean } | undefined;
}

/** Names the worst problem of the shards. If they have none, it adds the most important other warning. */
export function judgeDeployment(facts: VerdictFacts): DeploymentVerdict {
  const problem = worstProblemOf(facts);
  if (problem !== undefined) return problem;
  const { level, text } = progressOf(facts);
  const warning = firstWarningOf(facts);
  if (warning !== undefined) return { level: "warn", text: `${text}, but ${warning}` };
  const { hostsDrained, shardRestrictions } = facts;
  const blocked = shardRestrictions.blocked && `${shardRestrictions.blocked} blocked`;
  const drained = hostsDrained && `${pluralize(hostsDrained, "host")} drained`;
  return { level, text: [text, blocked, drained].filter(Boolean).join("; ") };
}

function shareText(count: number, { shards }: VerdictFacts): string {
  return `${count} of ${pluralize(shards, "shard")}`;
}

function worstProblemOf(facts: VerdictFacts): DeploymentVerdict | undefined {
  const { unavailable, unknown, degraded } = facts.shardStates;
  const refusing = facts.shardsRefusingWrites;
  if (facts.shardsUnknown) return { level: "bad", text: "State unknown: the leading master is cut off from NATS" };
  if (facts.awaitsRestore) return { level: "bad", text: `All calls are refused, because ${AWAITS_RESTORE_TEXT}` };
  if (unavailable > 0) return { level: "bad", text: `${shareText(unavailable, facts)} unavailable` };
  if (refusing > 0) return { level: "bad", text: `${shareText(refusing, facts)} rejecting writes` };
  if (unknown > 0) return { level: "warn", text: `State of ${shareText(unknown, facts)} unknown: waiting for reports` };
  if (facts.mode === "observeOnly") return { level: "bad", text: "The masters are in observe-only mode" };
  return degraded > 0 ? { level: "warn", text: `${shareText(degraded, facts)} degraded` } : undefined;
}

function progressOf(facts: VerdictFacts): DeploymentVerdict {
  const { creating, moving } = facts.shardStates;
  if (creating > 0) return { level: "busy", text: `${pluralize(creating, "shard")} being created` };
  if (moving > 0) return { level: "busy", text: `${shareText(moving, facts)} moving` };
  if (facts.shards === 0) return { level: "idle", text: "There are no shards yet" };
  return { level: "ok", text: facts.shards === 1 ? "The only shard is healthy" : `All ${facts.shards} shards healthy` };
}

function firstWarningOf(facts: VerdictFacts): string | undefined {
  const unhealthy = sumOf(
    Object.entries(facts.hosts).filter(([state]) => ["warn", "bad"].includes(levelOfState(state))),
    ([, count]) => count,
  );
  const unreachable = facts.masters.filter(({ reachable }) => !reachable).length;
  const { full = 0 } = facts.shardRestrictions;
  const warnings: readonly (readonly [boolean | undefined, string])[] = [
    [facts.mode === "paused", "the scheduler is paused"],
    [unhealthy > 0, `${pluralize(unhealthy, "host is", "hosts are")} unhealthy`],
    [full > 0, `${full} ${full === 1 ? "is full and rejects" : "are full and reject"} writes`],
    [facts.hostNotes.length > 0, "hosts have failed recently"],
    [facts.overloadNotes.length > 0, "hosts are overloaded"],
    [facts.diskNotes.length > 0, "disk space is short"],
    [facts.heapNotes.length > 0, "memory is short"],
    [unreachable > 0, `${pluralize(unreachable, "master is", "masters are")} not reachable`],
    [facts.networkNotes.length > 0, "the network needs attention"],
    [facts.shardsNotSpread > 0, `${facts.shardsNotSpread} not spread across failure domains`],
    [facts.stalledReplicas.length + facts.shardNotes.length > 0, "some need attention"],
    [facts.keyspaces.some(({ problems }) => problems.length > 0), "objects need attention"],
    [facts.backup?.needsAttention, "backups need attention"],
    [facts.certificates?.needsAttention, "certificates need attention"],
    [facts.mode === "warmingUp", "the leading master is still waiting for reports"],
  ];
  return warnings.find(([applies]) => applies)?.[1];
}
