/**
 * Planted bugs in the client's retries, failover and outcomes, and in the hosts' admission of calls. The simulator
 * with real clients must catch them.
 */
import type { Mutant } from "./mutant.js";

const UNDER_LOAD = {
  tests: ["test/sim/system/load.integration.test.ts"],
  unseen: "only the load scenarios of the system simulator stress the real client",
} as const;

const BY_NAME = {
  tests: ["shared/client/shards/target-follower.test.ts"],
  unseen: "no simulator calls a shard by a name that moves",
} as const;

const MANY_CLIENTS = ["test/sim/system/many-clients.integration.test.ts"];

const ORACLE = ["test/sim/system/load-oracle.integration.test.ts"];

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
    file: "shared/client/shards/retrying-call.ts",
    find: "error instanceof BacklogError && !error.isStalled",
    replace: "error instanceof BacklogError && error.isStalled",
    invariant: "an overload is rejected only at the timeout (C4)",
  },
  {
    id: "client-sheds-a-burst",
    file: "shared/client/hosts/shard-call-queue.ts",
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
    find: "this.#noteWait(shardId, waitMs)",
    replace: "this.#noteWait(shardId, Math.min(0, waitMs))",
    invariant: "a query that waits behind the calls of other clients is repeated on another host",
    tests: MANY_CLIENTS,
  },
  {
    id: "client-retries-a-lasting-overload",
    file: "shared/client/shards/retrying-call.ts",
    find: "if (!mayStillSucceed && this.#isShardOverloaded())",
    replace: "if (mayStillSucceed && this.#isShardOverloaded())",
    invariant: "with many clients, an overload is rejected only at the timeout",
    tests: MANY_CLIENTS,
  },
  {
    id: "client-proposes-past-the-queue",
    file: "shared/client/shards/retrying-call.ts",
    find: "skipsOthers || wouldJumpQueue",
    replace: "skipsOthers || (wouldJumpQueue && false)",
    invariant: "followers forward the proposals that the leader has rejected, which are applied too late (O2)",
    tests: ORACLE,
  },
  {
    id: "admission-never-limits-the-log",
    file: "nodehost/engine/admission/log-window.ts",
    find: "this.#delayMs(nowMs) < DELAY_MS_MIN &&",
    replace: "this.#delayMs(nowMs) < 1_000 * DELAY_MS_MIN &&",
    invariant: "commands are applied after their callers have given up (O2)",
    tests: ORACLE,
  },
  {
    id: "admission-limits-a-log-without-a-queue",
    file: "nodehost/engine/admission/log-window.ts",
    find: "const isOverloaded = this.#isOverloaded(nowMs);",
    replace: "const isOverloaded = nowMs > 0;",
    invariant: "a burst over slow flushes needs more round trips than its timeout allows (O1)",
    tests: ORACLE,
  },
  {
    id: "admission-runs-objects-into-a-full-log",
    file: "nodehost/engine/capacity/capacity-guard.ts",
    find: "replica.admission.fitsInLog(call, 1, bytes, nowMs)",
    replace: "replica.admission.fitsInLog(call, 1, bytes, nowMs) || true",
    invariant: "the commands of objects are applied after their callers have given up (O2)",
    tests: ORACLE,
  },
  {
    id: "admission-takes-a-backlog-for-a-stall",
    file: "nodehost/engine/admission/replica-admission.ts",
    find: '? "stall" : "backlog"',
    replace: '? "backlog" : "stall"',
    invariant: "an overload of proposals is rejected only at the timeout, and operators do not see it (O3, O4)",
    tests: ORACLE,
  },
  {
    id: "client-repeats-an-unknown-write-on-the-replacement",
    file: "shared/client/shards/target-follower.ts",
    find: 'error.outcome !== "rejected" ||',
    replace: 'error.outcome === "applied" ||',
    invariant: "a write by name takes effect on the old shard and on its replacement",
    ...BY_NAME,
  },
  {
    id: "client-moves-a-command-in-doubt",
    file: "shared/client/shards/object-attempt.ts",
    find: "shardId !== call.shardId && this.#isInDoubt()",
    replace: "shardId === call.shardId && this.#isInDoubt()",
    invariant: "an object command takes effect in the old keyspace and in its replacement",
    ...BY_NAME,
  },
].map((mutant) => ({ ...UNDER_LOAD, ...mutant }));
