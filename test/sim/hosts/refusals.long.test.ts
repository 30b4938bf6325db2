/**
 * Checks what callers get from a leader, for each combination of shortages on its host. refusals.txt has the right
 * answers; DRUMLINE_REWRITE=1 regenerates it.
 */
import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { test } from "node:test";
import type { Parts } from "../../../nodehost/api/parts/parts.js";
import { encodeKvCommand, encodeKvText } from "../../../nodehost/apps/index.js";
import { Handovers } from "../../../nodehost/engine/replica/handovers.js";
import { isOpError, noOpSession, OpError } from "../../../nodehost/index.js";
import { defineObject } from "../../../nodehost/objects.js";
import { LIMITS } from "../../../shared/limits.js";
import { kvPut } from "./sim-cluster.js";
import { SimObjects, shardOf } from "./sim-objects.js";

const FILE = new URL("../../../../test/sim/hosts/refusals.txt", import.meta.url);
const KEY = "a";
const [OBJECTS, KV, OWN] = [shardOf(KEY), 3, 4];
/** Longer than the pause between two handovers, and than the delay after a failed snapshot. */
const SETTLE_MS = 1_200;

const FACTS = {
  logRoom: ["ample", "short", "none"],
  log: ["fine", "crowded", "heavy", "heavy+nospace"],
  reserve: ["whole", "inUse"],
  heap: ["fine", "full"],
  state: ["fine", "stuck"],
} as const;
type Facts = { readonly [Name in keyof typeof FACTS]: (typeof FACTS)[Name][number] };

const COMBINATIONS = Object.entries(FACTS).reduce<object[]>(
  (all, [name, values]) => all.flatMap((facts) => values.map((value) => ({ ...facts, [name]: value }))),
  [{}],
) as Facts[];

test("each combination of shortages gives the answer in refusals.txt", async (t) => {
  let runs = 0;
  const Box = defineObject("box", {
    initial: () => ({ count: 0 }),
    commands: {
      add({ state }) {
        runs += 1;
        state.count += 1;
      },
      drop({ remove }) {
        runs += 1;
        remove();
      },
    },
  });
  const objects = await SimObjects.open(1, Box);
  const { cluster } = objects;
  const { world } = cluster;
  const create = () => ({
    update: () => ({ value: 0 }),
    lookup() {},
    async saveSnapshot() {},
    async recoverFromSnapshot() {},
    close() {},
  });
  await cluster.startKv(3, {}, KV);
  await cluster.startKv(3, {}, OWN, { name: "own", kind: "memory", create });
  const host = cluster.host(0);
  const shardIds = [OBJECTS, KV, OWN];
  for (const shardId of shardIds) {
    const leader = await cluster.leader(shardId);
    if (leader !== 0) await world.until(cluster.host(leader).syncRequestLeaderTransfer(shardId, 1));
  }
  const { engine, logDb } = Reflect.get(host, "parts") as Parts;
  const replicas = shardIds.map((shardId) => engine.replica(shardId) ?? assert.fail());
  const handovers = t.mock.method(Handovers.prototype, "begin", () => {});
  const metrics = logDb.metrics();

  const set = async ({ logRoom, log, reserve, heap, state }: Facts): Promise<void> => {
    const segments = { fine: 1, crowded: LIMITS.logSegmentsBusy + 1 }[log as string] ?? LIMITS.logSegmentsLive + 1;
    const holders = () => replicas.map(({ shardId, replicaId }) => ({ shardId, replicaId, liveBytes: 100 }));
    Object.assign(logDb, {
      room: () => logRoom,
      metrics: () => ({ ...metrics, segments }),
      use: () => ({ segments, bytes: 300, neededBytes: log === "crowded" ? 30 : 300, holders }),
      pinning: () => (log === "heavy+nospace" ? holders() : []),
      shrink: undefined,
    });
    for (const { snapshotter } of replicas) {
      snapshotter.relieve = () => Promise.reject(new OpError("DL_ERR_DISK_FULL"));
      snapshotter.refusedIndex = state === "stuck" ? Number.POSITIVE_INFINITY : 0;
    }
    engine.capacity.setDisk({ reserve, roomBytes: 1e9, logRoomBytes: 1e9 });
    const { hostId, raftAddress } = cluster.host(1);
    engine.capacity.heap.onPulse(
      { hostId, raftAddress },
      { kind: "heap", isFull: heap === "full", liveBytes: 9, limitBytes: 10 },
    );
    await world.run(60);
  };

  /** The code, "ran" if a refused command has run, and "moves" if the leadership is handed over. */
  const answerTo = async (write: () => Promise<unknown> | undefined): Promise<string> => {
    runs = 0;
    handovers.mock.resetCalls();
    const error: unknown = await world.until(
      Promise.resolve(write()).then(
        () => undefined,
        (thrown) => thrown,
      ),
    );
    const moves = handovers.mock.callCount() > 0 ? ",moves" : "";
    if (error === undefined) return `ok${moves}`;
    assert.ok(isOpError(error) && error.outcome === "rejected", String(error));
    return `${error.code.replace(/^DL_ERR_(SYSTEM_)?|_FULL$/g, "")}${runs > 0 ? ",ran" : ""}${moves}`;
  };
  const call = (name: string) => () => host.objects?.call(objects.callOf(KEY, name));
  const propose = (shardId: number, command: Uint8Array) => () => host.syncPropose(noOpSession(shardId), command);
  const writes = {
    "object adds": call("add"),
    "object deletes": call("drop"),
    "kv adds": propose(KV, encodeKvCommand({ op: "append", key: encodeKvText("k"), value: encodeKvText("v") })),
    "kv deletes": propose(KV, encodeKvCommand({ op: "delete", key: encodeKvText("k") })),
    "own machine": propose(OWN, kvPut("k", "v")),
    "empty entry": () => host.barrier(OBJECTS),
  };

  const rows = [[...Object.keys(FACTS), ...Object.keys(writes), "unfit"]];
  for (const facts of COMBINATIONS) {
    await set(COMBINATIONS[0] ?? assert.fail());
    await world.run(SETTLE_MS);
    await set(facts);
    const answers: string[] = [];
    for (const write of Object.values(writes)) answers.push(await answerTo(write));
    rows.push([...Object.values(facts), ...answers, replicas.map(({ lacksRoom }) => Number(lacksRoom)).join("")]);
  }
  const widthOf = (column: number): number => Math.max(...rows.map((row) => row[column]?.length ?? 0));
  const lines = rows.map((row) =>
    row
      .map((cell, column) => cell.padEnd(widthOf(column)))
      .join("  ")
      .trimEnd(),
  );
  if (process.env.DRUMLINE_REWRITE === "1") writeFileSync(FILE, `${lines.join("\n")}\n`);
  assert.deepEqual(lines, readFileSync(FILE, "utf8").trimEnd().split("\n"));
});
