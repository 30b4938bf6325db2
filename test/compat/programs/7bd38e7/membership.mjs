/** Grows and shrinks shards, in the order of the manual: first the change, then the start of the new replica. */
import { NodeHost } from "drumline";
import { bytes, fails, journal, PATIENT, patiently, startAlone, text, until, works } from "../kit.mjs";

const open = (dataDir) => NodeHost.open({ raftAddress: "127.0.0.1:0", dataDir });
const [a, b] = await Promise.all([open("a"), open("b")]);
const write = (shardId) => until(() => a.syncPropose(a.getNoOPSession(shardId), bytes("w"), PATIENT));
const members = async (shardId) => {
  const { voters, nonVotings, witnesses, removed } = await until(() => a.syncGetShardMembership(shardId, PATIENT));
  return [voters, nonVotings, witnesses, removed].map((group) => [...group.keys()]);
};
await Promise.all([1, 2].map((shardId) => startAlone(a, shardId)));
await Promise.all([write(1), write(2)]);

await works("a witness for a sole voter", () =>
  patiently(() => a.syncRequestAddWitness(1, 2, b.raftAddress, 0, PATIENT)),
);
await b.startReplica(new Map(), true, undefined, { shardId: 1, replicaId: 2, isWitness: true });
await write(1);
await works("members with the witness", () => members(1));
await fails("a read on the witness", () => b.syncRead(1, "", PATIENT));

await works("a non-voting member", () => patiently(() => a.syncRequestAddNonVoting(2, 2, b.raftAddress, 0, PATIENT)));
await b.startReplica(new Map(), true, () => journal(), { shardId: 2, replicaId: 2, isNonVoting: true });
await works("it reads", async () => text(await until(() => b.syncRead(2, "", PATIENT))));
await works("members with it", () => members(2));
await fails("an outdated change", () => a.syncRequestDeleteReplica(2, 2, 1_000, PATIENT));
await works("it is removed", () => patiently(() => a.syncRequestDeleteReplica(2, 2, 0, PATIENT)));
await works("members without it", () => members(2));
await fails("its id again", () => a.syncRequestAddNonVoting(2, 2, b.raftAddress, 0, PATIENT));
await fails("the last voter", () => a.syncRequestDeleteReplica(2, 1, 0, PATIENT));
await fails("data of a running replica", () => a.removeData(2, 1));
await a.stopShard(2);
await works("data of a stopped replica", async () => [await a.removeData(2, 1), a.hasNodeInfo(2, 1)]);
await Promise.all([a.close(), b.close()]);
