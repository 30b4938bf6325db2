/** The rules of fields in the .proto files have the effects that plain.ts describes. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { messages, toPlain, truncateTexts } from "./plain.js";

test("a plain object has its zeros as own keys, and lacks optional fields that are not set", () => {
  const peer = (unreachable: boolean) =>
    toPlain.SilentPeer(messages.SilentPeer.fromObject({ target: "a", unreachable }));
  assert.deepEqual(peer(false), { target: "a", silentMs: 0 });
  assert.deepEqual(peer(true), { target: "a", silentMs: 0, unreachable: true });
});

test("a field with a partner is present only if its partner is set", () => {
  const gap = (toMs: number) => toPlain.LeaderGap(messages.LeaderGap.fromObject({ toMs, votes: 0 }));
  assert.deepEqual(gap(0), { fromMs: 0 });
  assert.deepEqual(gap(5), { fromMs: 0, toMs: 5, votes: 0 });
});

test("strings and lists without a rule are bounded in control messages, but not in admin replies", () => {
  const long = "x".repeat(257);
  assert.throws(() => toPlain.HotKey(messages.HotKey.fromObject({ key: long })), /key of 257 characters, at most 256/);
  const overload = messages.HostOverload.fromObject({ shardIds: new Array(10_001).fill(1) });
  assert.throws(() => toPlain.HostOverload(overload), /10001 shardIds, at most 10000/);
  assert.deepEqual(toPlain.KeyspaceSummary(messages.KeyspaceSummary.fromObject({ problems: [long] })).problems, [long]);
});

test("the sender truncates nested names in a copy of the message", () => {
  const hotKey = { key: "x".repeat(300) };
  const sent = truncateTexts.NodeHostInfo({ keyspaces: [{ hotKeys: [hotKey] }] });
  assert.deepEqual([sent.keyspaces?.[0]?.hotKeys?.[0]?.key?.length, hotKey.key.length], [256, 300]);
});
