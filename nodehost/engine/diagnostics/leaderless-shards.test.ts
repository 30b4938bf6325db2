/** LeaderlessShards limits its log lines when very many shards lose their leaders, and repeats them later. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { type Logger, silentLogger } from "../../../shared/env/env.js";
import { TextMetrics } from "../../../shared/env/text-metrics.js";
import { emptyMembership } from "../../../shared/types/membership.js";
import type { RaftStatus } from "../../raft/types.js";
import { type LeaderlessShardMonitorReplica, LeaderlessShards } from "./leaderless-shards.js";

class Shards {
  nowMs = 0;
  readonly lines: string[] = [];
  readonly metrics = new TextMetrics();
  readonly #replicas: { readonly replica: LeaderlessShardMonitorReplica; leaderId: number }[] = [];
  readonly #leaderless: LeaderlessShards;

  constructor(count: number, firstShardId = 1) {
    const logger: Logger = { ...silentLogger, warn: (fields) => this.lines.push(JSON.stringify(fields)) };
    this.#leaderless = new LeaderlessShards({
      env: { now: () => this.nowMs, logger, metrics: this.metrics },
      hostId: "host-1",
      addressOf: (target) => target,
      transport: { hostAt: () => undefined },
      hosts: { heardMs: () => Number.NEGATIVE_INFINITY },
    });
    for (let shardId = firstShardId; shardId < firstShardId + count; shardId++) this.#add(shardId);
  }

  #add(shardId: number): void {
    const raft = { leaderId: 0 };
    const voters = new Map([1, 2].map((id) => [id, `host-${id}`]));
    const status: Partial<RaftStatus> = {
      replicaId: 1,
      membership: { ...emptyMembership(), voters },
      blockedReason: undefined,
      leaderless: { sinceMs: 0, answeredMs: new Map() },
    };
    const replica = { shardId, replicaId: 1, working: true, hold: "", electionTimeoutMs: 100, raft };
    this.#replicas.push(Object.assign(raft, { replica: { ...replica, status: () => status as RaftStatus } }));
  }

  lead(shardId: number, leaderId: number): void {
    const found = this.#replicas[shardId - 1];
    if (found !== undefined) found.leaderId = leaderId;
  }

  /** Lets time pass until `untilMs`. Returns the lines logged in that time. */
  run(untilMs: number): readonly string[] {
    this.lines.length = 0;
    for (; this.nowMs < untilMs; this.nowMs += 100) {
      this.#leaderless.tick(
        this.nowMs,
        this.#replicas.map(({ replica }) => replica),
      );
    }
    return [...this.lines];
  }
}

test("a host that lost the leaders of a thousand shards names ten of them, and the number of the others", () => {
  const shards = new Shards(1_000);
  assert.deepEqual(shards.run(5_000), []);
  const lines = shards.run(30_000);
  assert.equal(lines.length, 11);
  assert.match(lines[0] ?? "", /"shardId":1,"replicaId":1,"waiting":"waits for votes of replica 2 at host-2, silent/);
  assert.equal(lines[10], '{"shards":990}');
  assert.equal(shards.run(600_000).length, 0);
  assert.equal(shards.run(620_000).length, 11, "again after ten minutes");
});

test("a shard that had a leader in between is logged again", () => {
  const shards = new Shards(1);
  assert.equal(shards.run(30_000).length, 1);
  shards.lead(1, 2);
  assert.equal(shards.run(40_000).length, 0);
  shards.lead(1, 0);
  assert.equal(shards.run(50_000).length, 1);
});

test("the metric leaves out a short election, and the shard of the masters", () => {
  const shards = new Shards(3, 0);
  shards.run(4_000);
  assert.match(shards.metrics.render(), /^drumline_replicas_leaderless 0$/m);
  shards.run(7_000);
  assert.match(shards.metrics.render(), /^drumline_replicas_leaderless 2$/m);
});
