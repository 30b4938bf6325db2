/** Calls a host over gRPC, directly and through a route of the program's own. */
import { NodeHost } from "drumline";
import { HostClient, ShardClient } from "drumline/client";
import { bytes, fails, PATIENT, startAlone, text, works } from "../kit.mjs";

const host = await NodeHost.open({ raftAddress: "127.0.0.1:0", apiAddress: "127.0.0.1:0", dataDir: "host", rttMs: 20 });
await startAlone(host, 1);
const answer = ({ value, data }) => [value, text(data)];

const direct = new HostClient(host.apiAddress);
await works("a proposal", async () => answer(await direct.propose(1, bytes("a"), PATIENT)));
await works("an array of bytes", async () => answer(await direct.propose(1, [98], PATIENT)));
await works("a batch", async () => (await direct.proposeBatch(1, [bytes("c"), bytes("d")], PATIENT)).map(answer));
await works("a read", async () => text(await direct.read(1, bytes(""), PATIENT)));
await works("a stale read", async () => text(await direct.read(1, bytes(""), { ...PATIENT, stale: true })));
await works("members", async () => [...(await direct.membership(1, PATIENT)).voters.keys()]);
await works("replicas", async () =>
  (await direct.info(PATIENT)).clusterInfo.map((r) => [r.shardId, r.role, r.isLeader]),
);
const session = await direct.openSession(1, PATIENT);
for (const what of ["with a session", "the same again"]) {
  await works(what, async () => answer(await direct.propose(1, bytes("e"), { ...PATIENT, session })));
}
await fails("a shard that is not there", () => direct.propose(9, bytes("a"), PATIENT));
await fails("a call that was canceled", () => direct.read(1, bytes(""), { signal: AbortSignal.abort() }));
direct.close();

const routed = new ShardClient(async () => [host.apiAddress]);
await works("a routed proposal", async () => answer(await routed.propose(1, Buffer.from("f"), PATIENT)));
await works("a field of the program's own", async () =>
  answer(await routed.propose(1, [103], { ...PATIENT, trace: 7 })),
);
const kept = await routed.withSession(1, PATIENT);
await works("a kept session", async () => answer(await kept.propose(bytes("h"), PATIENT)));
await works("many at once", async () => {
  const answers = await Promise.all(Array.from({ length: 500 }, () => routed.propose(1, bytes("i"), PATIENT)));
  return new Set(answers.map(({ value }) => value)).size;
});
await works("a routed read", async () => (await routed.read(1, bytes(""), PATIENT)).length);
routed.close();
await host.close();
