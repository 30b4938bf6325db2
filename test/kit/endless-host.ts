/**
 * A host whose objects crash or hang its process, for the tests of crashes. Its arguments are a directory, a command or
 * "wait", and a kind of failure. Once no task is left to run, it prints which tasks have run and which are stopped.
 */
import { setTimeout as pause } from "node:timers/promises";
import { NodeHost } from "../../nodehost/index.js";
import { ObjectMachine } from "../../nodehost/objects/state/machine.js";
import { objectApp, objectCalls } from "../../nodehost/objects.js";
import { defineObject } from "../../shared/objects/define.js";
import { encodeValue } from "../../shared/objects/value.js";

const ENDINGS: Readonly<Record<string, () => unknown>> = {
  hang() {
    for (;;);
  },
  async hangLater() {
    for (;;) await null;
  },
  reject: () => Promise.reject(new Error("left behind")),
  exit: () => process.exit(3),
  exhaust() {
    for (const all = []; ;) all.push(new Array(1e6).fill(0.5));
  },
};

const Loop = defineObject("loop", {
  initial: () => ({ done: [] as string[] }),
  commands: {
    now: (_, how: string) => void ENDINGS[how]?.(),
    post({ send }, how: string) {
      for (const what of ["1", how, "2"]) send(Loop, "bad", "work", what);
      send(Loop, "good", "work", "3");
    },
    work({ state }, what: string) {
      state.done.push(what);
      void ENDINGS[what]?.();
    },
  },
});

const [dataDir = "", name = "", how] = process.argv.slice(2);
const host = await NodeHost.open({ raftAddress: "127.0.0.1:0", dataDir, rttMs: 10 });
const members = new Map([[1, host.hostId]]);
await host.startApp(members, false, objectApp("loops", [Loop]), { shardId: 1, replicaId: 1 });
await host.waitReady(1);
// Exhausting the heap may take longer than the short limit.
const calls = objectCalls(host, { commandLimitMs: how === "exhaust" ? 600_000 : 300 });
if (name !== "wait") {
  const id = { client: `${process.pid}`, number: 1, latestMs: Date.now() + 60_000, confirmed: 0 };
  await calls.call({ shardId: 1, type: "loop", key: "a", name, args: encodeValue([how], "arguments"), id });
}
const machine = host.machineOf(1);
if (machine instanceof ObjectMachine) {
  const { tasks, outbox } = machine;
  while (outbox.all.size > 0 || tasks.all.size > tasks.stopped.size) await pause(10);
  const done = ["bad", "good"].map((key) => machine.find("loop", key)?.state);
  process.stdout.write(`${JSON.stringify(done)}\n${[...tasks.stopped].map(({ error }) => error).join("\n")}\n`);
}
await host.close();
