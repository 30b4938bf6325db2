/** Tests paging of shard lists with a deployment that is too large for one answer. */
import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { bigDeployment, hostIdOf } from "../../test/kit/big-deployment.js";
import { membersOfShard } from "../db/index.js";
import { buildShardListReply, countShardsByState } from "./shard-views.js";

const SIZE = { hosts: 1_100, shards: 11_000, silent: 2, zones: 5 };
const ANY = { unhealthyOnly: false, hostId: "", name: "", afterShardId: 0 };

describe("a list of 11,000 shards", () => {
  const big = bigDeployment(SIZE);
  const all = [...big.view.db.shards.values()].sort((a, b) => a.shardId - b.shardId);
  const pages = (filter: Partial<typeof ANY>) => {
    const found: number[] = [];
    let count = 0;
    let afterShardId = 0;
    do {
      const { shards, nextShardId } = buildShardListReply(big, { ...ANY, ...filter, afterShardId });
      assert.ok(shards.length <= 500);
      found.push(...shards.map((shard) => shard.shardId));
      afterShardId = nextShardId;
      count += 1;
    } while (afterShardId !== 0);
    return { found, count };
  };

  it("contains every shard once, in the order of ids", () => {
    const { found, count } = pages({});
    assert.deepEqual(
      found,
      all.map((shard) => shard.shardId),
    );
    assert.equal(count, 22);
  });

  it("filters by host, by problem and by name", () => {
    const on = all.filter((shard) => [...membersOfShard(shard)].some(([, hostId]) => hostId === hostIdOf(7)));
    assert.ok(on.length > 0);
    assert.deepEqual(
      pages({ hostId: hostIdOf(7) }).found,
      on.map((shard) => shard.shardId),
    );
    const { found, count } = pages({ unhealthyOnly: true });
    assert.deepEqual(
      found,
      big.plan.shards.map((status) => status.shardId),
    );
    assert.equal(count, 2, "a page checks 10,000 ids");
    assert.deepEqual(pages({ name: "name-10500" }), { found: [10_500], count: 1 });
    assert.deepEqual(pages({ name: "nobody" }), { found: [], count: 1 });
  });

  it("includes the load that the leader's host reports", () => {
    const [shard] = buildShardListReply(big, { ...ANY, name: "name-1013" }).shards;
    assert.deepEqual(shard?.load, {
      writesPerSecond: 1_300,
      readsPerSecond: 2,
      bytesPerSecond: 130_000,
      sizeBytes: 5e6,
    });
    assert.ok(shard.replicas.every((replica) => !("copy" in replica)));
  });

  it("adds the reads of followers to the load", () => {
    const followers = big.view.reports
      .replicasOf(1_016)
      .flatMap(({ info }) => (info?.isLeader === false ? [info] : []));
    const loadOf = () => buildShardListReply(big, { ...ANY, name: "name-1016" }).shards[0]?.load;
    const led = loadOf();
    const load = { writesPerSecond: 0, readsPerSecond: 50, bytesPerSecond: 0, sizeBytes: 0 };
    for (const info of followers) Object.assign(info, { load });
    assert.deepEqual(loadOf(), { ...led, readsPerSecond: 2 + 2 * 50 });
  });

  it("counts healthy shards without visiting them", () => {
    const counting = countShardsByState(big);
    let slice = counting.next();
    while (slice.done !== true) slice = counting.next();
    const { healthy, degraded, unavailable, creating, moving, unknown } = slice.value;
    assert.equal(healthy + degraded + unavailable, SIZE.shards);
    assert.equal(degraded + unavailable, big.plan.shards.length);
    assert.deepEqual([creating, moving, unknown], [0, 0, 0]);
  });
});
