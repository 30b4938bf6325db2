/** Proposes every kind of command, with and without a session, and reads it after a restart. */
import { LIMITS, NodeHost } from "drumline";
import { bytes, fails, journal, PATIENT, patiently, startAlone, text, works } from "../kit.mjs";

const open = () => NodeHost.open({ raftAddress: `127.0.0.1:${process.argv[2]}`, dataDir: "host", rttMs: 20 });
const host = await open();
await startAlone(host, 1);
const propose = async (command, session = host.getNoOPSession(1)) => {
  const { value, data } = await patiently(() => host.syncPropose(session, command, PATIENT));
  return [value, text(data)];
};

await works("a Uint8Array", () => propose(bytes("one")));
await works("a Buffer", () => propose(Buffer.from("two")));
await works("a part of a buffer", () => propose(bytes("a three b").subarray(2, 7)));
await works("an array of bytes", () => propose([104, 105]));
await works("a Uint8ClampedArray", () => propose(Uint8ClampedArray.of(111, 107)));
await works("shared memory", () => propose(new Uint8Array(new SharedArrayBuffer(2)).fill(115)));
await works("a batch", async () => {
  const { code } = await host.proposeBatch(host.getNoOPSession(1), [bytes("x"), [121]], PATIENT).completed;
  return code;
});
await fails("too large", () => propose(new Uint8Array(LIMITS.commandBytesMax + 1)));
await fails("a shard that is not here", () => host.syncPropose(host.getNoOPSession(9), bytes("a"), PATIENT));

const session = await host.syncGetSession(1, PATIENT);
await works("with a session", () => propose(bytes("once"), session));
await fails("before its answer is confirmed", () => propose(bytes("once"), session));
session.proposalCompleted();
await works("the next", () => propose(bytes("twice"), session));
session.proposalCompleted();
await works("the session is closed", () => host.syncCloseSession(session, PATIENT));

await works("a read", async () => text(await host.syncRead(1, "any query", PATIENT)));
await works("a stale read", async () => text(await host.staleRead(1, { any: "query" })));
await works("a snapshot", async () => (await host.syncRequestSnapshot(1, {}, PATIENT)) > 0);
await propose(bytes("last"));
await host.close();

const again = await open();
await again.startReplica(new Map(), false, () => journal(), { shardId: 1, replicaId: 1 });
await again.waitReady(1, PATIENT);
await works("after a restart", async () => text(await again.syncRead(1, "", PATIENT)));
await again.close();
