/** Planted bugs in the client's retries, failover and outcomes. The simulator with real clients must catch them. */
import type { Mutant } from "./mutant.js";

const UNDER_LOAD = {
  tests: ["test/sim/system/load.integration.test.ts"],
  unseen: "only the load scenarios of the system simulator stress the real client",
} as const;

const MANY_CLIENTS = ["test/sim/system/many-clients.integration.test.ts"];

export const CLIENT: readonly Mutant[] = [
  {
    id: "client-broken-stream-is-rejected",
    file: "shared/client/hosts/call-stream.ts",
    find: 'errorWithOutcome(reason, "unknown")',
    replace: 'errorWithOutcome(reason, "rejected")',
    invariant: "a proposal that was sent before its connection broke is proposed again (C1)",
  },
  {
    id: "client-forgets-unknown-attempt",
    file: "shared/client/shards/silent-hosts.ts",
    find: 'this.#isUnknown ||= outcome === "unknown";',
    replace: 'this.#isUnknown = outcome === "unknown";',
    invariant: "an applied command is reported as rejected, because its last attempt was rejected (C1)",
  },
  {
    id: "client-retries-own-rejection",
    file: "shared/client/shards/attempts.ts",
    find: "error instanceof BacklogError && !error.isStalled",
    replace: "error instanceof BacklogError && error.isStalled",
    invariant: "an overload is rejected only at the timeout (C4)",
  },
  {
    id: "client-sheds-a-burst",
    file: "shared/client/hosts/call-lane.ts",
    find: "if (isOverloaded) return",
    replace: "if (isOverloaded || waitedMs > 0) return",
    invariant: "a burst that could be served in time is rejected (C3)",
  },
  {
    id: "client-waits-for-frozen-host",
    file: "shared/client/hosts/fate.ts",
    find: "timeoutMs <= DEFAULT_TIMEOUT_MS",
    replace: "timeoutMs < DEFAULT_TIMEOUT_MS",
    invariant: "quick calls wait nine seconds for a frozen host (C5)",
  },
  {
    id: "client-blocks-third-host",
    file: "shared/client/hosts/fate.ts",
    find: "if (isSuspect || !hasOtherHosts)",
    replace: "if (isSuspect && !hasOtherHosts)",
    invariant: "a slow call blocks one host after the other (C6)",
  },
  {
    id: "client-drops-late-answer",
    file: "shared/client/hosts/open-calls.ts",
    find: "    else this.parent?.onLateAnswer(result);\n",
    replace: "",
    invariant: "a slow call that has moved to a second host times out (C6)",
  },
  {
    id: "client-leaves-a-busy-shard",
    file: "shared/client/hosts/call-stream.ts",
    find: "this.#noteWait(shardId ?? 0, waitMs ?? 0)",
    replace: "this.#noteWait(shardId ?? 0, Math.min(0, waitMs ?? 0))",
    invariant: "a query that waits behind the calls of other clients is repeated on another host",
    tests: MANY_CLIENTS,
  },
  {
    id: "client-retries-a-lasting-overload",
    file: "shared/client/shards/attempts.ts",
    find: "if (!mayStillSucceed && overloaded.has(",
    replace: "if (mayStillSucceed && overloaded.has(",
    invariant: "with many clients, an overload is rejected only at the timeout",
    tests: MANY_CLIENTS,
  },
].map((mutant) => ({ ...UNDER_LOAD, ...mutant }));
