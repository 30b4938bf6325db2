/** The fixed workloads whose work is counted: closed loops of callers on a simulated deployment. */

import assert from "node:assert/strict";
import { type App, noOpSession } from "../../../nodehost/index.js";
import { defineObject, objectApp } from "../../../nodehost/objects.js";
import { CallIds } from "../../../shared/client/objects/call-ids.js";
import { ObjectShardClient } from "../../../shared/client/objects/object-shard-client.js";
import { Route } from "../../../shared/client/objects/route.js";
import { SlotMap } from "../../../shared/client/shards/slot-map.js";
import { hashKeyToSlot } from "../../../shared/codec/slots.js";
import { createObjectHandle, type HandleTransport } from "../../../shared/objects/handle.js";
import { RegistryTable } from "../../../shared/registry/index.js";
import { ACCOUNTS } from "../accounts/plan.js";
import { payloadPool } from "../load/slots.js";
import { ConcurrentSlots } from "../ours/machine.js";
import { type Counts, Deployment, hostOf } from "./deployment.js";

export interface Workload {
  readonly id: string;
  readonly callers: number;
  /** Calls until the code is compiled, and calls that are counted after them. */
  readonly warmup: number;
  readonly calls: number;
  /** Raw commands of this size, proposed on the leaders' hosts. Without it, deposits through a client. */
  readonly payloadBytes?: number;
}

export const WORKLOADS: readonly Workload[] = [
  { id: "objects-1", callers: 1, warmup: 10_000, calls: 1_000 },
  { id: "objects-16", callers: 16, warmup: 30_000, calls: 3_000 },
  { id: "objects-256", callers: 256, warmup: 100_000, calls: 10_000 },
  { id: "raw-16", callers: 48 * 64, warmup: 600_000, calls: 60_000, payloadBytes: 16 },
  { id: "raw-1k", callers: 48 * 64, warmup: 300_000, calls: 60_000, payloadBytes: 1_024 },
];

const KEYSPACE_SHARDS = 16;
const RAW_SHARDS = 48;
const RAW_SNAPSHOT_ENTRIES = 10_000;
const TIMEOUT_MS = 10_000;
/** A prime, so that the calls reach all accounts. */
const STRIDE = 7_919;

const Account = defineObject("account", {
  initial: () => ({ balance: 0 }),
  args: { deposit: [Number] },
  commands: { deposit: ({ state }, amount: number) => (state.balance += amount) },
});

/** Makes call number `n`, of this caller. */
type Call = (caller: number, n: number) => Promise<unknown>;

/** Makes so many calls, and resolves to the counts for each of them. */
export type Run = (calls: number) => Promise<Counts>;

/** The global timers are simulated only during a run. */
export async function prepare({ callers, payloadBytes }: Workload): Promise<Run> {
  const { deployment, call } = payloadBytes === undefined ? await deposits() : await rawCommands(payloadBytes);
  let made = 0;
  return async (calls) => {
    const before = deployment.counts;
    const last = made + calls;
    const loop = async (_: unknown, caller: number): Promise<void> => {
      while (made < last) await call(caller, made++);
    };
    await deployment.cluster.world.until(Promise.all(Array.from({ length: callers }, loop)));
    const after = deployment.counts;
    const each = (name: keyof Counts): number => (after[name] - before[name]) / calls;
    const [turns, messages, sends] = [each("turns"), each("messages"), each("sends")];
    return { turns, messages, sends, flushes: each("flushes"), timers: each("timers") };
  };
}

async function deposits(): Promise<{ deployment: Deployment; call: Call }> {
  const deployment = await Deployment.open(objectApp("accounts", [Account]), KEYSPACE_SHARDS);
  const shards = new ObjectShardClient(deployment.connect(), new SlotMap(new RegistryTable(), undefined));
  const route = new Route(shards, TIMEOUT_MS);
  const ids = new CallIds(deployment.cluster.env.wallClockMs, deployment.cluster.env.now);
  const transport: HandleTransport = {
    call: (message) => route.command(ids, 1 + (hashKeyToSlot(message.key) % KEYSPACE_SHARDS), message),
    watch: () => assert.fail("nothing is watched"),
  };
  const call: Call = (_, n) =>
    createObjectHandle<typeof Account>("account", `a${(n * STRIDE) % ACCOUNTS}`, transport).deposit(1);
  return { deployment, call };
}

async function rawCommands(payloadBytes: number): Promise<{ deployment: Deployment; call: Call }> {
  const app: App = { name: "slots", kind: "concurrent", create: () => new ConcurrentSlots(payloadBytes) };
  const deployment = await Deployment.open(app, RAW_SHARDS, RAW_SNAPSHOT_ENTRIES);
  const payloads = payloadPool(payloadBytes, 1);
  const leaders = Array.from({ length: RAW_SHARDS }, (_, at) => ({
    host: deployment.cluster.host(hostOf(at + 1)),
    session: noOpSession(at + 1),
  }));
  const call: Call = async (caller, n) => {
    const { host, session } = leaders[caller % RAW_SHARDS] ?? assert.fail();
    const { error } = await host.propose(session, payloads[n % payloads.length] ?? assert.fail()).completed;
    if (error !== undefined) throw error;
  };
  return { deployment, call };
}
