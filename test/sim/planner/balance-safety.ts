/**
 * Checks the layouts of shards, by taking away failure domains and by exhaustive search:
 *
 * - B8: no move of balancing makes the loss of more domains fatal, or gives up the rule `leader=` without a gain.
 * - B9: in a quiet cluster, no shard is one or two harmless moves away from a safer layout, or from an equally safe one
 *   that follows its rule `leader=`.
 * - B10: `status` names each shard for which a safer layout exists. In a quiet cluster, it promises no balancing.
 */
import { type ShardSpec, stepTargetOf } from "../../../master/db/index.js";
import { type Plan, SpreadTracker } from "../../../master/plan/index.js";
import { runAllSteps } from "../../../shared/scheduling/sliced.js";
import type { HostId, ShardId } from "../../../shared/types/ids.js";
import { afterMove, countFatalLosses, type Layout, matchesRule, mayHold, sharingOf } from "./balance-layouts.js";
import { DISK_SHARE_MAX } from "./balance-oracle.js";
import type { BalanceHost, BalanceWorld } from "./balance-world.js";

export class BalanceSafety {
  readonly #world: BalanceWorld;
  readonly #spread = new SpreadTracker();

  constructor(world: BalanceWorld) {
    this.#world = world;
  }

  /** B8. Call it after each step of the world, with that step's plan. */
  findHarmfulMove({ actions }: Plan): string | undefined {
    const world = this.#world;
    runAllSteps(this.#spread.update(world.state.view(), world.master().detector.view()));
    for (const action of actions) {
      const command = action.kind === "commit" ? action.command : undefined;
      if (command?.kind !== "openOperation" || command.operation !== "move") continue;
      const { spec, operationId = 0 } = world.state.shards.get(command.shardId) ?? {};
      const operation = world.state.operations.get(operationId);
      const [from, to] = this.#hostsOf(
        (["remove", "join"] as const).map((kind) => operation && stepTargetOf(operation, kind)?.hostId),
      );
      if (spec === undefined || from === undefined || to === undefined) continue;
      const before = this.#layoutOf(command.shardId);
      const after = afterMove(before, from, to);
      const what = `B8: the move of shard ${command.shardId} from ${from.hostId} to ${to.hostId}`;
      if (!isHarmless(before, after)) return `${what} makes the loss of a further domain fatal`;
      const here = sharingOf(before, from, from);
      const spreads = sharingOf(before, from, to).some((count, at) => count < (here[at] ?? 0));
      // Relief of a full disk comes before the rule.
      if (canLead(spec, before) && !canLead(spec, after) && !spreads && this.#hasSpace(from))
        return `${what} takes the last voter off the hosts that should lead`;
    }
    return undefined;
  }

  /** B9. */
  findBetterLayout(): string | undefined {
    for (const { shardId, spec } of this.#world.livingShards()) {
      const layout = this.#layoutOf(shardId);
      if (spec.placement.includes("balance=off")) continue;
      const isBetter = (other: Layout): boolean =>
        isSafer(other, layout) || (!canLead(spec, layout) && canLead(spec, other) && isSpreadAsWell(other, layout));
      if (isFlawless(spec, layout) || !this.#allLayouts(spec).some(isBetter)) continue;
      const once = this.#harmlessMoves(spec, layout);
      const better = [...once, ...once.flatMap((other) => this.#harmlessMoves(spec, other))].find(isBetter);
      if (better !== undefined)
        return `B9: shard ${shardId} is on ${textOf(layout)}, and could be on ${textOf(better)}`;
    }
    return undefined;
  }

  /** B10. */
  findFalseStatus(): string | undefined {
    // The promise holds on condition that the better hosts have capacity.
    const hasCapacity = this.#world.hostsInUse.every((host) => this.#hasSpace(host));
    for (const { shardId, spec } of this.#world.livingShards()) {
      const [layout, crowding] = [this.#layoutOf(shardId), this.#spread.crowded.get(shardId)];
      if (crowding !== undefined && crowding.obstacle === undefined && hasCapacity)
        return `B10: status promises to spread shard ${shardId}, which stays on ${textOf(layout)}`;
      const safer =
        !crowding && !isFlawless(spec, layout) && this.#allLayouts(spec).find((other) => isSafer(other, layout));
      if (safer) return `B10: status calls shard ${shardId} spread on ${textOf(layout)}, but ${textOf(safer)} is safer`;
    }
    return undefined;
  }

  #hasSpace(host: BalanceHost): boolean {
    return this.#world.diskShareWithOneMore(host) <= DISK_SHARE_MAX;
  }

  #hostsOf(hostIds: Iterable<HostId | undefined>): BalanceHost[] {
    return [...hostIds].flatMap((hostId) => this.#world.machines.filter((host) => host.hostId === hostId));
  }

  #layoutOf(shardId: ShardId): Layout {
    const m = this.#world.shards.get(shardId)?.membership;
    const [voters = [], witnesses = [], nonVoters = []] = [m?.voters, m?.witnesses, m?.nonVotings].map((group) =>
      this.#hostsOf(group?.values() ?? []),
    );
    return { voters, witnesses, nonVoters };
  }

  /** Every way to place the voters and witnesses on the hosts in use. */
  #allLayouts(spec: ShardSpec): readonly Layout[] {
    const layouts: Layout[] = [];
    const hosts = this.#world.hostsInUse.filter((host) => host.admits(spec));
    const able = hosts.filter((host) => matchesRule(spec, "member", host) !== false);
    for (const voters of subsets(able, spec.voters)) {
      const others = hosts.filter((host) => !voters.includes(host));
      for (const witnesses of subsets(others, spec.witnesses)) layouts.push({ voters, witnesses, nonVoters: [] });
    }
    return layouts;
  }

  /** The layouts after each allowed move that makes no further loss fatal. */
  #harmlessMoves(spec: ShardSpec, layout: Layout): Layout[] {
    const { voters, witnesses, nonVoters } = layout;
    const members = [...voters, ...witnesses, ...nonVoters];
    const mayPromote = !spec.placement.some((rule) => rule.startsWith("replica:"));
    return members.flatMap((from) =>
      this.#world.hostsInUse
        .filter((to) => (nonVoters.includes(to) ? mayPromote && voters.includes(from) : !members.includes(to)))
        .filter((to) => mayHold(spec, layout, from, to) && (witnesses.includes(from) || this.#hasSpace(to)))
        .map((to) => afterMove(layout, from, to))
        .filter((after) => isHarmless(layout, after)),
    );
  }
}

function isHarmless(before: Layout, after: Layout): boolean {
  const [was, is] = [countFatalLosses(before), countFatalLosses(after)];
  return is.quorum <= was.quorum && is.data <= was.data;
}

function isFlawless(spec: ShardSpec, layout: Layout): boolean {
  const { quorum, data } = countFatalLosses(layout);
  return quorum + data === 0 && canLead(spec, layout);
}

function isSafer(layout: Layout, than: Layout): boolean {
  return isHarmless(than, layout) && !isHarmless(layout, than);
}

/** True if no more members are near each other, in any respect. That also matters for two failures at a time. */
function isSpreadAsWell(layout: Layout, as: Layout): boolean {
  const totals = ({ voters, witnesses }: Layout): number[] =>
    [...voters, ...witnesses]
      .map((host) => sharingOf({ voters, witnesses, nonVoters: [] }, host, host))
      .reduce((sums, counts) => sums.map((sum, at) => sum + (counts[at] ?? 0)));
  const limits = totals(as);
  return isHarmless(as, layout) && totals(layout).every((total, at) => total <= (limits[at] ?? 0));
}

function canLead(spec: ShardSpec, { voters }: Layout): boolean {
  return voters.some((host) => matchesRule(spec, "leader", host) !== false);
}

function* subsets<T>(items: readonly T[], size: number): Generator<T[]> {
  if (size === 0) yield [];
  else
    for (const [at, item] of items.entries())
      for (const rest of subsets(items.slice(at + 1), size - 1)) yield [item, ...rest];
}

function textOf({ voters, witnesses, nonVoters }: Layout): string {
  const names = (hosts: readonly BalanceHost[]): string =>
    hosts.map(({ hostId, labels }) => `${hostId} (${Object.values(labels)})`).join(" ");
  return `[${[voters, witnesses, nonVoters].map(names).join(" | ")}]`;
}
