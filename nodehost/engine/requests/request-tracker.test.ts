/** RequestTracker passes reads to the Raft core with the current time, so that an expired lease answers none. */

import assert from "node:assert/strict";
import { test } from "node:test";
import { noMetrics, silentLogger } from "../../../shared/env/env.js";
import { BlockBuilder } from "../../../shared/raft/block.js";
import { OverloadMeter } from "../../../shared/scheduling/overload-meter.js";
import { Net, SHARD, T } from "../../../test/kit/raft/raft-net.js";
import { createLatencyMeters } from "../diagnostics/latency-sampler.js";
import { INITIAL_RETAINED_REQUEST_STATE, RequestTracker } from "./request-tracker.js";
import { RequestState } from "./requests.js";

test("a lease that ends during a turn answers no read in the rest of that turn", () => {
  const net = new Net({ voters: [1, 2, 3], config: { leaseRead: { clockDriftRatio: 0 } } });
  net.nowMs += T;
  const { raft } = net.elect(1);
  net.elapse(T);
  const env = { now: () => net.nowMs };
  const replica = { shardId: SHARD, replicaId: 1, config: { entryCompression: "none" }, electionTimeoutMs: T } as const;
  const host = { incarnation: 1, notifyCommit: false, builder: new BlockBuilder(), logger: silentLogger };
  const tracker = new RequestTracker(
    { ...replica, raft, waiting: "", admission: { onQueueTaken() {}, onProposed() {}, onLost() {} } },
    { ...host, env, latency: createLatencyMeters(noMetrics) },
    INITIAL_RETAINED_REQUEST_STATE,
    new OverloadMeter(env.now),
  );
  const turnMs = net.nowMs;
  const answeredImmediately = (): number => {
    tracker.reads.add(new RequestState("readIndex", SHARD, Number.POSITIVE_INFINITY));
    tracker.askRead(turnMs);
    return raft.takeOutput().readStates.length;
  };
  assert.equal(answeredImmediately(), 1);
  net.nowMs = raft.leaseUntilMs;
  assert.equal(answeredImmediately(), 0);
});
