/** Uses what 0.6 added for programs: snapshots by size, the cause of a failed call in tests, and stricter checks of machines. */
import { NodeHost } from "drumline";
import { encodeKvCommand, kvApp } from "drumline/kv";
import { defineObject } from "drumline/objects";
import { TestObjects } from "drumline/objects/testing";
import { checkStateMachine } from "drumline/testing";
import { bytes, journal, PATIENT, until, works } from "../kit.mjs";

const host = await NodeHost.open({ raftAddress: "127.0.0.1:0", dataDir: "host" });
await host.startConcurrentReplica(new Map([[1, host.raftAddress]]), false, kvApp().create, {
  shardId: 1,
  replicaId: 1,
});
await host.waitReady(1, PATIENT);
const put = encodeKvCommand({ op: "put", key: bytes("large"), value: new Uint8Array(500_000) });
for (let i = 0; i < 24; i++) await host.syncPropose(host.getNoOPSession(1), put, PATIENT);
await works("a snapshot after few large entries", () => until(() => host.getLogReader(1).snapshot()?.index > 0));
await host.close();

const thrown = new RangeError("too many");
const Stock = defineObject("stock", {
  initial: () => ({}),
  commands: {
    take() {
      throw thrown;
    },
  },
});
const stock = new TestObjects([Stock]).object(Stock, "a");
await works("the cause of a failed call", () => stock.take().catch(({ code, cause }) => [code, cause === thrown]));

function hashed(changes) {
  const machine = journal();
  return { ...machine, getHash: () => String(machine.lookup()), ...changes?.(machine) };
}
const machines = {
  "a correct machine": () => hashed(),
  "a recovery that does nothing": () => hashed(() => ({ recoverFromSnapshot() {} })),
  "a machine that stores the time": () =>
    hashed(({ update }) => ({ update: () => update({ cmd: bytes(new Date().toISOString()) }) })),
};
for (const [what, create] of Object.entries(machines)) {
  const problems = await checkStateMachine({ name: "journal", kind: "memory", create }, [..."abcd"].map(bytes));
  await works(`${what} passes`, () => problems.length === 0);
}
