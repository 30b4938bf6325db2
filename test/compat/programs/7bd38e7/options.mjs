/** Opens hosts with usual, unusual and wrong options. */
import { NodeHost } from "drumline";
import { fails, journal, PATIENT, startAlone, works } from "../kit.mjs";

const base = { raftAddress: "127.0.0.1:0", dataDir: "host" };
const openAndClose = async (more) => {
  const host = await NodeHost.open({ ...base, ...more });
  await host.close();
  return host.identity.incarnation.counter;
};

await works("the least", () => openAndClose({}));
await works("a field of the program's own", () => openAndClose({ app: "shop", port: 8080 }));
await works("fields that are undefined", () => openAndClose({ walDir: undefined, rttMs: undefined, apps: undefined }));
await works("labels and a region", () => openAndClose({ labels: { zone: "a" }, region: "eu", rttMs: 50 }));
await works("a listener", () => openAndClose({ listeners: { leaderUpdated() {} }, notifyCommit: true }));
await works("a log elsewhere", () => openAndClose({ dataDir: "other", walDir: "other-wal" }));
await fails("no address", () => openAndClose({ raftAddress: "nowhere" }));
await fails("no directory", () => openAndClose({ dataDir: "" }));
await fails("a negative tick", () => openAndClose({ rttMs: -1 }));
await fails("another deployment", () => openAndClose({ deploymentId: 2 }));
await fails("another host", () => openAndClose({ hostId: "6ec0bd7f-11c0-43da-975e-2a8ad9ebae0b" }));

const host = await NodeHost.open({ ...base, app: "shop" });
await works("its own field is kept", () => host.options.app);
await fails("a second host on the directory", () => openAndClose({}));
const members = new Map([[1, host.raftAddress]]);
const start = (config) => host.startReplica(members, false, () => journal(), { replicaId: 1, ...config });
await works("a replica with a field of the program's own", () => start({ shardId: 1, title: "orders" }));
await fails("the same shard again", () => start({ shardId: 1 }));
await fails("replica 0", () => start({ shardId: 2, replicaId: 0 }));
await fails("elections as fast as heartbeats", () => start({ shardId: 2, electionTicks: 1, heartbeatTicks: 1 }));
await fails("a restart without data", () => host.startReplica(new Map(), false, journal, { shardId: 2, replicaId: 1 }));
await startAlone(host, 3);
const propose = (options) => host.syncPropose(host.getNoOPSession(3), Uint8Array.of(1), options);
await works("a call with a field of the program's own", async () => (await propose({ ...PATIENT, trace: 7 })).value);
await fails("a call that was canceled", () => propose({ signal: AbortSignal.abort() }));
await fails("a negative timeout", () => propose({ timeoutMs: -1 }));
await works("closed twice", () => Promise.all([host.close(), host.close()]));
await fails("a call after close", () => propose(PATIENT));
