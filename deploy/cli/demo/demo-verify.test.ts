/** Tests when a shard counts as complete, with every possible defect in the hosts' reports, and how it is read. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { encodeKvText } from "../../../nodehost/apps/index.js";
import { encodeKvAnswer, encodeKvPage } from "../../../nodehost/apps/kv/kv-codec.js";
import { OpError } from "../../../shared/errors.js";
import type { NodeHostInfo } from "../../../shared/types/host-report.js";
import type { Membership } from "../../../shared/types/membership.js";
import type { ClusterInfo } from "../../../shared/types/replica-report.js";
import { Deadline } from "../local/deadline.js";
import { keyForDemoValue, type ShardLedger } from "./demo-load.js";
import { checkWrites, type HostInfoFetcher, votersIfFullyReplicated } from "./demo-verify.js";

interface World {
  readonly voters?: readonly number[];
  readonly nonVotings?: readonly number[];
  readonly running?: readonly number[];
  readonly leader?: number;
  readonly fault?: string;
}

/** Replica i of shard 1 is on host "h<i>". */
function infos(world: World): NodeHostInfo[] {
  const { voters = [1, 2, 3], nonVotings = [], running = [1, 2, 3], leader = 1, fault = "" } = world;
  const members = (ids: readonly number[]): Map<number, string> => new Map(ids.map((id) => [id, `h${id}`]));
  const membership = { voters: members(voters), nonVotings: members(nonVotings), witnesses: new Map() };
  return running.map((replicaId) => {
    const isLeader = replicaId === leader;
    const replica: Partial<ClusterInfo> = {
      shardId: 1,
      replicaId,
      isLeader,
      term: 4,
      membership: membership as unknown as Membership,
      fault: isLeader ? "" : fault,
    };
    const info: Partial<NodeHostInfo> = {
      hostId: `h${replicaId}`,
      raftAddress: "",
      apiAddress: `api${replicaId}`,
      clusterInfo: [replica as ClusterInfo],
    };
    return info as NodeHostInfo;
  });
}

test("a shard whose three voters run on their hosts is fully replicated", () => {
  const placed = votersIfFullyReplicated(1, 3, infos({}));
  assert.ok(typeof placed !== "string", String(placed));
  assert.deepEqual(
    placed.map((one) => one.address),
    ["api1", "api2", "api3"],
  );
});

test("not fully replicated: no leader, wrong number of voters, a leftover learner, a stopped or faulty voter", () => {
  const why = (world: World): string => String(votersIfFullyReplicated(1, 3, infos(world)));
  assert.match(why({ leader: 9 }), /no leader/);
  assert.match(why({ voters: [1, 2] }), /has 2 voters/);
  assert.match(why({ voters: [1, 2, 3, 4], running: [1, 2, 3, 4] }), /has 4 voters/);
  assert.match(why({ nonVotings: [4] }), /3 voters and 1 others/);
  assert.match(why({ running: [1, 2] }), /voter 3 does not run on h3/);
  assert.match(why({ fault: "fenced" }), /voter 2 does not run on h2/);
});

test("a replica with the right id on another host is not the member", () => {
  const [a, b, c] = infos({});
  assert.ok(a !== undefined && b !== undefined && c !== undefined);
  assert.match(String(votersIfFullyReplicated(1, 3, [a, b, { ...c, hostId: "elsewhere" }])), /voter 3 does not run/);
});

const LEDGER: ShardLedger = { shardId: 1, outcomes: ["acked", "acked"], acked: 2 };

test("the check of writes follows a replica that is moved while it reads", async () => {
  let places = ["api1", "api2"];
  const client = (address: string) => ({
    address,
    propose: () => assert.fail("the check does not write"),
    async read() {
      if (address === "api2") {
        places = ["api1", "api3"];
        throw new OpError("DL_ERR_SHARD_NOT_FOUND", "shard 1");
      }
      const pairs = [{ key: encodeKvText(keyForDemoValue(0)), value: encodeKvText("0,") }];
      return encodeKvAnswer({ found: true, bytes: encodeKvPage({ pairs, more: false }) });
    },
  });
  const limit = new Deadline(5_000, new AbortController().signal);
  const check = await checkWrites([LEDGER], { client } as unknown as HostInfoFetcher, {
    limit,
    addressesOf: () => places,
  });
  assert.equal(check.lost, 1);
  assert.match(check.findings.join("\n"), /value 1 .* through api1\n.*value 1 .* through api3$/);
});

test("the check of writes fails if it can read through only one host", async () => {
  const where = { limit: new Deadline(5_000, new AbortController().signal), addressesOf: () => ["api1"] };
  await assert.rejects(checkWrites([LEDGER], {} as HostInfoFetcher, where), /cannot be read through two hosts/);
});
