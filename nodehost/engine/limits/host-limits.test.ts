/** The limits of a shard on three hosts that exchange their counts of calls, on a manual clock. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { ByteReader, ByteWriter } from "../../../shared/codec/bytes.js";
import { APPLIES_COMMAND_BATCHES, encodeCommandBatch } from "../../../shared/codec/command-batch.js";
import { KEYSPACE_SLOT_COUNT } from "../../../shared/codec/slots.js";
import { createRealEnv } from "../../../shared/env/real-env.js";
import { OpError } from "../../../shared/errors.js";
import type { HostPulse } from "../../../shared/raft/pulse.js";
import type { Membership } from "../../../shared/types/membership.js";
import type { ShardLimits } from "../../../shared/types/shard-limits.js";
import { readPulse, writePulse } from "../../transport/pulse-codec.js";
import { RequestState } from "../requests/requests.js";
import { HostLimits } from "./host-limits.js";
import type { ShardLimiter } from "./shard-limiter.js";

const SHARD = 7;
const voters = new Map([1, 2, 3].map((id) => [id, `${id}`]));
const membership = { voters, nonVotings: new Map(), witnesses: new Map() } as unknown as Membership;

interface Snapshots {
  readonly newest: undefined;
  isSending: boolean;
  requests: number;
  request(): Promise<number>;
}

function rig(limits: ShardLimits, machine: object = {}, slots = 0) {
  const clock = { ms: 0 };
  const env = { ...createRealEnv(), now: () => clock.ms };
  /** While `held` is set, it collects the deliveries of pulses. */
  const network: { held?: (() => void)[] | undefined } = {};
  const send = (hostId: string, target: string, sent: HostPulse): void => {
    const w = new ByteWriter();
    writePulse(w, sent);
    const received = readPulse(new ByteReader(w.finish()));
    const deliver = () => received.kind === "calls" && hosts[Number(target) - 1]?.limits.onPulse({ hostId }, received);
    if (network.held === undefined) deliver();
    else network.held.push(deliver);
  };
  const hosts = [1, 2, 3].map((replicaId) => {
    const rsm = { machine, onDisk: false, enqueuedBytes: 0, backlog: 0, sync: async () => {} };
    const limiter = undefined as ShardLimiter | undefined;
    const snapshotter: Snapshots = {
      newest: undefined,
      isSending: false,
      requests: 0,
      request: async () => ++snapshotter.requests,
    };
    const raft = { membership };
    const replica = { shardId: SHARD, replicaId, working: true, isRestoring: false, rsm, snapshotter, raft, limiter };
    const pulse = send.bind(undefined, `${replicaId}`);
    const own = new HostLimits({ env, transport: { pulse, flush() {} }, replicas: new Map([[SHARD, replica]]) });
    own.assign([{ shardId: SHARD, limits, slots }]);
    return { replica, limits: own };
  });
  const limiters = hosts.map(({ replica }) => replica.limiter ?? assert.fail());
  /** Offers each of these replicas a read per millisecond, and returns the number of accepted reads. */
  const flood = (targets: readonly ShardLimiter[], seconds: number): number => {
    let accepted = 0;
    for (const endMs = clock.ms + 1_000 * seconds; clock.ms < endMs; clock.ms++) {
      for (const limiter of targets) if (limiter.admit(false) === undefined) accepted += 1;
      for (const host of hosts) host.limits.tick(clock.ms);
    }
    return accepted;
  };
  return { clock, network, hosts, limiters, first: limiters[0] ?? assert.fail(), flood };
}

function propose(limiter: ShardLimiter, ...commands: Uint8Array[]) {
  const request = new RequestState("propose", SHARD, 0);
  return { request, code: limiter.admitProposal(request, commands)?.code };
}

const BYTE = Uint8Array.of(1);

test("the rate holds for all replicas together, and one replica alone gets all of it", () => {
  for (const replicas of [1, 2, 3]) {
    const { limiters, flood } = rig({ maxCallsPerSecond: 10 });
    assert.ok(flood(limiters.slice(0, replicas), 5) <= 50 + 10 + replicas);
    const accepted = flood(limiters.slice(0, replicas), 10);
    assert.ok(Math.abs(accepted - 100) <= replicas, `${accepted} calls on ${replicas} replicas`);
  }
});

test("counts that were held up for seconds cause no debt, and later ones count again", () => {
  const { clock, network, hosts, limiters, first, flood } = rig({ maxCallsPerSecond: 100 });
  network.held = [];
  for (; clock.ms < 4_000; clock.ms += 25) {
    for (const limiter of limiters.slice(1)) assert.equal(limiter.admit(false), undefined);
    for (const host of hosts) host.limits.tick(clock.ms);
  }
  for (const deliver of network.held) deliver();
  network.held = undefined;
  assert.equal(first.check(false, 90), undefined);
  flood(limiters, 3);
  assert.ok(flood(limiters, 10) <= 1_030);
});

test("a keyspace's shard gets the share of its slots, even below one call per second", () => {
  const { first, flood } = rig({ maxCallsPerSecond: 2 }, {}, KEYSPACE_SLOT_COUNT / 8);
  assert.equal(flood([first], 10), 3);
  assert.match(first.admit(false)?.message ?? "", /maxCallsPerSecond 0.25, its share of the keyspace's limit/);
});

test("a proposal that had no effect costs nothing, and a packed batch costs each of its writes", () => {
  const { first } = rig({ maxCallsPerSecond: 3 }, { [APPLIES_COMMAND_BATCHES]: true });
  for (let i = 0; i < 9; i++) propose(first, BYTE).request.fail("dropped", new OpError("DL_ERR_SHARD_NOT_READY"));
  assert.equal(propose(first, encodeCommandBatch([BYTE, BYTE, BYTE, BYTE])).code, "DL_ERR_RATE_LIMIT");
  assert.equal(propose(first, encodeCommandBatch([BYTE, BYTE, BYTE])).code, undefined);
  assert.equal(propose(first, BYTE).code, "DL_ERR_RATE_LIMIT");
});

test("later calls pay for a proposeBatch above the burst", () => {
  const { first, flood } = rig({ maxCallsPerSecond: 2 });
  assert.equal(propose(first, ...new Array(10).fill(BYTE)).code, undefined);
  assert.equal(flood([first], 4), 0);
  assert.equal(flood([first], 1), 1);
});

test("writes in flight count as data, and a full shard accepts only deletions", () => {
  let size = 0;
  const isDeletion = ([kind]: Uint8Array): boolean => (kind === 9 ? assert.fail("malformed") : kind === 1);
  const { first } = rig({ maxBytes: 10_000 }, { getSizeBytes: () => size, isDeletion });
  const large = new Uint8Array(6_000);
  const open = [propose(first, large), propose(first, large)];
  assert.deepEqual(
    [...open, propose(first, large)].map(({ code }) => code),
    [undefined, undefined, "DL_ERR_SIZE_LIMIT"],
  );
  size = 12_000;
  for (const { request } of open) request.settle({ code: "completed", index: 1 });
  assert.equal(propose(first, BYTE).code, undefined);
  assert.equal(propose(first, BYTE, large).code, "DL_ERR_SIZE_LIMIT");
  assert.equal(propose(first, Uint8Array.of(9)).code, "DL_ERR_SIZE_LIMIT");
  size = 9_999;
  assert.equal(propose(first, large).code, undefined);
});

test("a state machine that states no size is measured by a snapshot, but not during a repair", () => {
  const { hosts, first } = rig({ maxBytes: 10_000 });
  const { rsm, snapshotter } = hosts[0]?.replica ?? assert.fail();
  const requestsAfter = (enqueuedBytes: number, isSending: boolean): number => {
    rsm.enqueuedBytes = enqueuedBytes;
    snapshotter.isSending = isSending;
    first.refreshSize();
    return snapshotter.requests;
  };
  assert.deepEqual([requestsAfter(9_000, false), requestsAfter(11_000, true), requestsAfter(11_000, false)], [0, 0, 1]);
});

test("a replica without limits has no limiter", () => {
  const [host] = rig({ access: "none" }).hosts;
  host?.limits.assign([]);
  assert.equal(host?.replica.limiter, undefined);
});
