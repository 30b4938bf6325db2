/** Planted bugs of balancing. The seeds that the gate runs with the oracle for balance must catch each one. */
import type { Mutant } from "./mutant.js";

const BUGS: readonly Mutant[] = [
  {
    id: "keyspaces-are-not-counted",
    file: "master/plan/balance/balance-counts.ts",
    find: "for (const { shardId } of ranges) names.set(shardId, group);",
    replace: "for (const { shardId } of ranges) names.set(-shardId, group);",
    invariant: "the leaders of one keyspace pile up on a host, while the totals are even (B3)",
  },
  {
    id: "leaders-move-without-chains",
    file: "master/plan/balance/balance-leaders.ts",
    find: "of [1, Number.POSITIVE_INFINITY])",
    replace: "of [1])",
    invariant: "leaders stay uneven where only a swap or a chain of transfers helps (B2, B3)",
  },
  {
    id: "keyspace-overrides-total",
    file: "master/plan/balance/even-leaders.ts",
    find: "total.count(last) < total.harmlessBelow(this.#start)",
    replace: "total.count(last) >= 0",
    invariant: "spreading a keyspace makes the total uneven, so leaders move back and forth (B2, B5)",
  },
  {
    id: "leader-backoff-does-not-grow",
    file: "master/plan/balance/leader-backoff.ts",
    find: "const BACKOFF_FACTOR = 4;",
    replace: "const BACKOFF_FACTOR = 1;",
    invariant: "a host that refuses or returns its leaders is offered them again and again (B5)",
  },
  {
    id: "only-the-fullest-host-gives-replicas",
    file: "master/plan/balance/replica-round.ts",
    find: "if (action === undefined) sources.pop();",
    replace: "if (action === undefined) sources.length = 0;",
    invariant: "a new host stays empty, because the fullest host is in another zone (B4)",
  },
  {
    id: "witness-counts-as-a-copy",
    file: "master/plan/costs/placement-costs.ts",
    find: "if (isVoter && other.hasData) copies += 1;",
    replace: "if (isVoter && other.hasData) copies += 0;",
    invariant: "balancing puts both copies of the data into one zone (B8)",
  },
  {
    id: "moves-ignore-leader-rule",
    file: "master/plan/costs/placement-costs.ts",
    find: "cost[cost.length - 1] = -1;",
    replace: "cost[cost.length - 1] = 0;",
    invariant: "the last voter leaves the hosts that should lead, or none moves there (B8, B9)",
  },
  {
    id: "witnesses-stay",
    file: "master/plan/placement/layout-search.ts",
    find: 'role === "voter" || dataSets.has(replicaId) };',
    replace: 'role === "voter" || (role === "witness") !== dataSets.has(replicaId) };',
    invariant: "a witness stays beside a voter although another zone is free (B9)",
  },
  {
    id: "move-exposes-a-zone",
    file: "master/plan/placement/layout-search.ts",
    find: "!this.costs.exposesDomain(member, staying, to.hostId)) {",
    replace: "!this.costs.exposesDomain(member, [], to.hostId)) {",
    invariant: "a move that makes way for another makes the loss of a zone fatal (B8)",
  },
  {
    id: "status-promises-every-move",
    file: "master/plan/placement/spread-tracker.ts",
    find: 'return { label, obstacle: "balanceRule" };',
    replace: "return { label, obstacle: undefined };",
    invariant: "status promises balancing that will not happen (B10)",
  },
  {
    id: "covered-shards-keep-non-voters",
    file: "master/plan/facts/non-voter-slots.ts",
    find: "if (isCovered(rules, from) || isCovered(rules, to)) return false;",
    replace: "if (rules.cover.length > 0) return false;",
    invariant: "the non-voting members of a shard with a cover rule stay uneven",
    tests: ["master/plan/placement/layouts.integration.test.ts"],
  },
  {
    id: "reserved-host-takes-any-shard",
    file: "master/plan/placement/placement.ts",
    find: "if (reservation !== undefined) return reservation;",
    replace: "void reservation;",
    invariant: "a reserved host gets replicas of shards that do not name its label (B11)",
  },
  {
    id: "reserved-host-keeps-other-shards",
    file: "master/plan/check/matches-spec.ts",
    find: "if (ctx.reservedHosts.has(hostId)) return false;",
    replace: "if (ctx.reservedHosts.size < 0) return false;",
    invariant: "shards without rules stay on a host that has become reserved (B7, B11)",
    tests: ["master/plan/placement/reserved-hosts.integration.test.ts"],
  },
  {
    id: "relieved-host-is-forgotten",
    file: "master/plan/balance/cpu-loads.ts",
    find: "if (memory.isCooling(relieved)) memory.startCooldown(relieved);",
    replace: "if (memory.isCooling(relieved) && !hasJustMoved) memory.startCooldown(relieved);",
    invariant: "a hot shard returns to the slow host that it has left, again and again",
    tests: ["master/plan/balance/hot-shards.integration.test.ts"],
  },
];

export const BALANCE: readonly Mutant[] = BUGS.map((bug) => ({
  tests: ["test/sim/planner/balance.integration.test.ts"],
  ...bug,
}));
