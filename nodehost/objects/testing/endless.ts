/**
 * A host with a command and an alarm that never return, for the tests of the watchdog. Its arguments are a directory
 * and a command. It ends when the alarm is listed as failing.
 */
import { setTimeout as pause } from "node:timers/promises";
import { NodeHost } from "../../index.js";
import { defineObject } from "../define.js";
import { objectApp, objectCalls } from "../host.js";
import { ObjectMachine } from "../machine.js";
import { encodeValue } from "../value.js";

const Loop = defineObject("loop", {
  initial: () => ({ n: 0 }),
  commands: {
    once: ({ state }) => state.n++,
    forever({ state }) {
      while (state.n >= 0) state.n += 1;
    },
    wake: ({ wakeAt, now }) => wakeAt(now),
  },
  alarm({ state }) {
    while (state.n >= 0) state.n += 1;
  },
});

const host = await NodeHost.open({ raftAddress: "127.0.0.1:0", dataDir: process.argv[2] ?? "", rttMs: 10 });
const members = new Map([[1, host.hostId]]);
await host.startApp(members, false, objectApp("loops", [Loop]), { shardId: 1, replicaId: 1 });
await host.waitReady(1);
const calls = objectCalls(host, { commandLimitMs: 300 });
const args = encodeValue([], "arguments");
for (const [i, name] of ["once", process.argv[3] ?? ""].entries()) {
  const id = { client: `${process.pid}`, number: i + 1, latestMs: Date.now() + 60_000, confirmed: 0 };
  await calls.call({ shardId: 1, type: "loop", key: "a", name, args, id });
}
const machine = host.machineOf(1);
const error = (): string | undefined =>
  machine instanceof ObjectMachine ? machine.tasks.alarmOf("loop", "a")?.error : undefined;
while (!error()) await pause(10);
process.stdout.write(`${error()}\n`);
await host.close();
