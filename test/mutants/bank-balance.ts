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
    file: "master/plan/balance/even-replicas.ts",
    find: "if (action === undefined) sources.pop();",
    replace: "if (action === undefined) sources.length = 0;",
    invariant: "a new host stays empty, because the fullest host is in another zone (B4)",
  },
];

export const BALANCE: readonly Mutant[] = BUGS.map((bug) => ({
  ...bug,
  tests: ["test/sim/planner/balance.integration.test.ts"],
}));
