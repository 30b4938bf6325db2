/** A host takes a joint configuration from a peer only after it has stored the feature level that excludes 0.9. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { buildSingleEntryBlockBody, EntryType, sealBlock } from "../../shared/raft/block.js";
import { encodeConfigChange } from "../../shared/raft/membership-codec.js";
import { MessageType, type WireMessage } from "../../shared/raft/message.js";
import { emptyMembership } from "../../shared/types/membership.js";
import type { Hello, Transport, TransportFactory, TransportHandler } from "../transport/index.js";
import { HostLevel, type HostLevelOptions } from "./host-level.js";
import { withPeerFeatureLevelCheck } from "./peer-rules.js";

const FROM = { hostId: "host-1" } as Hello;

function promotion(replaces?: number): WireMessage {
  const change = {
    kind: "addVoter",
    replicaId: 4,
    target: "",
    expectedConfigChangeIndex: 0,
    bootstrap: false,
  } as const;
  const key = { replicaId: 1, incarnation: 1, sequence: 1 };
  const body = buildSingleEntryBlockBody(EntryType.ConfigChange, key, encodeConfigChange({ ...change, replaces }));
  const blocks = [sealBlock(body, { shardId: 1, firstIndex: 5, term: 1 })];
  const header = { shardId: 1, from: 1, to: 2, term: 1, lineage: 0 };
  return { type: MessageType.Replicate, ...header, prevIndex: 4, prevTerm: 1, commit: 4, blocks };
}

/** A host at level 9. `events` lists what it has stored, and what has reached its engine. */
function hostAtLevel9(disk: { isBroken: boolean }) {
  const events: unknown[] = [];
  const env = { now: () => 0, logger: { info() {}, warn() {} } } as unknown as HostLevelOptions["env"];
  const store: HostLevelOptions["store"] = async ({ levelInForce }) => {
    if (disk.isBroken) throw new Error("disk");
    events.push(`level ${levelInForce}`);
  };
  const level = new HostLevel({ env, hasMasters: true, stored: { featureLevel: 9, levelInForce: 9 }, store });
  let incoming = {} as TransportHandler;
  const under = { start: (handler: TransportHandler) => (incoming = handler) } as unknown as Transport;
  const transport = withPeerFeatureLevelCheck(level.peers, () => under)({} as Parameters<TransportFactory>[0]);
  void transport.start({
    onMessages: (_: Hello, messages: readonly WireMessage[]) => events.push(...messages),
    onSnapshot: async () => events.push("snapshot"),
  } as unknown as TransportHandler);
  return { events, incoming };
}

test("a joint change is dropped until the level is durable, and other messages pass", async () => {
  const disk = { isBroken: true };
  const { events, incoming } = hostAtLevel9(disk);
  const [plain, joint] = [promotion(), promotion(1)];
  for (const isBroken of [true, false, false]) {
    disk.isBroken = isBroken;
    incoming.onMessages(FROM, [plain, joint], 0);
    await nextTurn();
  }
  assert.deepEqual(events, [plain, plain, "level 10", plain, joint]);
});

test("a snapshot with a joint configuration waits for the level", async () => {
  const disk = { isBroken: true };
  const { events, incoming } = hostAtLevel9(disk);
  const send = (joint?: object) => {
    const header = { snapshot: { membership: { ...emptyMembership(), joint } } };
    return incoming.onSnapshot(...([FROM, header] as unknown as Parameters<TransportHandler["onSnapshot"]>));
  };
  await send();
  await assert.rejects(send({ outgoing: 1, incoming: 4 }), { code: "DL_ERR_SHARD_NOT_READY" });
  disk.isBroken = false;
  await send({ outgoing: 1, incoming: 4 });
  assert.deepEqual(events, ["snapshot", "level 10", "snapshot"]);
});
