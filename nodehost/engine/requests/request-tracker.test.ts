/** The time with which reads reach the Raft core. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { noMetrics } from "../../../shared/env/env.js";
import { Net, SHARD, T } from "../../../test/kit/raft/raft-net.js";
import { ProposalBook, ReadBook } from "./pending.js";
import { latencyMeters } from "./request-latency.js";
import { RequestTracker } from "./request-tracker.js";
import { RequestState } from "./requests.js";

test("a lease that ends during a turn answers no read in the rest of that turn", () => {
  const net = new Net({ voters: [1, 2, 3], config: { leaseRead: { clockDriftRatio: 0 } } });
  net.nowMs += T;
  const { raft } = net.elect(1);
  net.elapse(T);
  const reads = new ReadBook(T);
  const env = { now: () => net.nowMs };
  const tracker = new RequestTracker(
    { replicaId: 1, raft, waiting: "", proposals: new ProposalBook(), reads, snapshotter: { burden: undefined } },
    { env, incarnation: 1, notifyCommit: false, latency: latencyMeters(noMetrics), wal: { refusal: () => undefined } },
  );
  const turnMs = net.nowMs;
  const answeredAtOnce = (): number => {
    reads.add(new RequestState("readIndex", SHARD, Number.POSITIVE_INFINITY));
    tracker.askRead(turnMs);
    return raft.takeOutput().readStates.length;
  };
  assert.equal(answeredAtOnce(), 1);
  net.nowMs = raft.leaseUntilMs;
  assert.equal(answeredAtOnce(), 0);
});
