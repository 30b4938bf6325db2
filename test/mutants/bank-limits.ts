/** Planted bugs in the limits of shards. */
import type { Mutant } from "./mutant.js";

const unseen = "no seeded run sets limits";
const BY_SYSTEM = { unseen, tests: ["test/sim/system/limits.integration.test.ts"] };
const BY_LIMITER = { unseen, tests: ["nodehost/engine/limits/host-limits.test.ts"] };

export const SHARD_LIMITS: readonly Mutant[] = [
  {
    id: "limits-forgotten-at-restart",
    file: "nodehost/host/services.ts",
    find: "if (master !== undefined) await limits.open();",
    replace: "if (master === undefined) await limits.open();",
    invariant: "a host that restarts without masters enforces no limits (M28)",
    ...BY_SYSTEM,
  },
  {
    id: "limits-not-on-new-replica",
    file: "nodehost/engine/engine.ts",
    find: "this.limits.attach(replica);",
    replace: "",
    invariant: "a replica that starts after its limits have arrived runs without them (M28)",
    ...BY_SYSTEM,
  },
  {
    id: "limits-rate-per-replica",
    file: "nodehost/engine/limits/host-limits.ts",
    find: "takeForPeer(calls, nowMs)",
    replace: "takeForPeer(0 * calls, nowMs)",
    invariant: "each replica accepts the whole rate of its shard",
    ...BY_LIMITER,
  },
  {
    id: "limits-ignore-writes-in-flight",
    file: "nodehost/engine/limits/shard-limiter.ts",
    find: "this.#size() + this.#flightBytes",
    replace: "this.#size() + 0 * this.#flightBytes",
    invariant: "concurrent writes exceed maxBytes without a bound",
    ...BY_LIMITER,
  },
];
