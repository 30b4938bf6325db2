/** Tests when a deployment counts as surviving the loss of a machine. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { assessFaultTolerance, type DeploymentFacts, formatFaultTolerance } from "./progress.js";

const LISTED = ["a:7400", "b:7400", "C:7400"];
const host = (hostId: string, machine: string, state = "up") => ({
  hostId,
  state,
  raftAddress: `${machine}:7500`,
  labels: {},
});
const replica = (hostId: string, role: "voter" | "nonVoting" | "witness" = "voter") => ({
  hostId,
  role,
  running: true,
});
const shard = (...replicas: ReturnType<typeof replica>[]) => ({
  shardId: 1,
  state: "healthy",
  reason: "",
  voters: 3,
  replicas,
});
const masters = LISTED.map((raftAddress) => ({ raftAddress, role: "voter", reachable: true }));
const WHOLE: DeploymentFacts = {
  masters,
  hosts: [host("a", "a"), host("a2", "a"), host("b", "b"), host("c", "c")],
  shards: [shard(replica("a"), replica("b"), replica("c"))],
  keyspaces: [],
};

function waits(change: Partial<DeploymentFacts>, listed = LISTED): string {
  const { complete, waiting } = assessFaultTolerance(listed, { ...WHOLE, ...change });
  assert.equal(complete, waiting.length === 0);
  return waiting.join("; ");
}

test("three voters on three machines are complete, and so are two with a witness", () => {
  assert.equal(waits({}), "");
  assert.equal(waits({ shards: [shard(replica("a"), replica("b"), replica("c", "witness"))] }), "");
});

test("a shard is not safe while one machine holds its quorum", () => {
  assert.match(waits({ shards: [shard(replica("a"))] }), /^shard 1 needs machine a/);
  assert.match(waits({ shards: [shard(replica("a"), replica("a2"), replica("b"))] }), /^shard 1 needs machine a/);
  assert.match(waits({ shards: [shard(replica("a"), replica("b"), replica("c", "nonVoting"))] }), /needs machine/);
  assert.match(waits({ shards: [shard(replica("a"), replica("b"), { ...replica("c"), running: false })] }), /needs/);
  const hosts = [host("a", "a"), host("b", "b"), host("c", "c", "suspect")];
  assert.match(waits({ hosts }), /^no host is up on machine c; shard 1 needs machine a/);
  const labelled = WHOLE.hosts.map((h) => ({ ...h, labels: { machine: "rack" } }));
  assert.match(waits({ hosts: labelled }), /needs machine rack/);
});

test("masters count when they vote and answer, and a keyspace when it has all its shards", () => {
  const third = (change: object) => ({ masters: masters.map((m, at) => (at === 2 ? { ...m, ...change } : m)) });
  assert.equal(waits(third({ role: "nonVoting" })), "master C:7400 is catching up");
  assert.equal(waits(third({ reachable: false })), "master C:7400 does not answer");
  assert.equal(waits({ masters: masters.slice(0, 2) }), "master C:7400 is not added yet");
  assert.match(waits({ masters: masters.slice(0, 1) }, []), /3 masters are needed/);
  const unborn = { firstSlot: 0, lastSlot: 9, shardId: 0, state: "creating", reason: "no host" };
  assert.equal(waits({ keyspaces: [{ name: "main", shards: [unborn] }] }), "keyspace main lacks a shard: no host");
});

test("the summary uses the singular for one shard", () => {
  assert.match(
    formatFaultTolerance(assessFaultTolerance(LISTED, WHOLE)),
    /; 3 of 3 masters vote, 1 of 1 shard is safe$/,
  );
});
