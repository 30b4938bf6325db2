/** Uses embedded hosts: `whileLeader`, and calls that wait for a leader transfer. */
import { NodeHost } from "drumline";
import { fails, journal, PATIENT, text, until, works } from "./kit.mjs";

const runs = [];
async function whileLeader(context) {
  const run = { context };
  runs.push(run);
  if (runs.length === 1) throw new Error("the first run fails");
  await context.propose("led", PATIENT);
  run.answer = text(await context.read("", PATIENT));
}
const app = { name: "journal", kind: "memory", create: () => journal(), whileLeader };
const logger = { debug() {}, info() {}, warn() {}, error() {}, child: () => logger };
const open = (dataDir) => NodeHost.open({ raftAddress: "127.0.0.1:0", dataDir, logger });
const [a, b] = await Promise.all([open("a"), open("b")]);

// The election timeout is long, so that only the transfer changes the leader, even on a busy machine.
const config = { shardId: 1, electionTicks: 60 };
await a.startApp(new Map([[1, a.raftAddress]]), false, app, { ...config, replicaId: 1 });
await works("a run that throws is repeated", () => until(() => runs[1]?.answer));
const [failed, repeated] = runs.map(({ context }) => context);
await works("in the same term", () => [failed.term === repeated.term, failed.shardId]);
await works("only the failed run is aborted", () => [failed.signal.aborted, repeated.signal.aborted]);

await a.syncRequestAddNonVoting(1, 2, b.raftAddress, 0, PATIENT);
await b.startApp(new Map(), true, app, { ...config, replicaId: 2 });
await b.waitReady(1, PATIENT);
await until(() => a.syncRequestAddReplica(1, 2, b.raftAddress, 0, PATIENT).then(() => true));
const transfer = a.syncRequestLeaderTransfer(1, 2, PATIENT);
await new Promise(setImmediate);
await works("a proposal during a transfer", async () =>
  text((await a.syncPropose(a.getNoOPSession(1), "w", PATIENT)).data),
);
await works("the transfer", async () => (await transfer).leaderId);
await until(() => runs[2]?.answer);
await works("the next run has a higher term", () => [runs[2].context.term > repeated.term, repeated.signal.aborted]);
await fails("a proposal of an ended run", () => repeated.propose("late"));
await fails("a read of an ended run", () => repeated.read(""));
await Promise.all([a.close(), b.close()]);
