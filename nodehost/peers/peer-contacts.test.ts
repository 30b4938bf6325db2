/** Tests the connections by which a host checks that it can reach its peers, and its reports about them. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { PeerContacts } from "./peer-contacts.js";

function bench(hostId: string) {
  const state = { nowMs: 0, open: new Set<string>(), called: new Set<string>() };
  const transport = {
    beat: (target: string): void => void state.called.add(target),
    flush: (): void => {},
    hostAt: (target: string) => (state.open.has(target) ? target : undefined),
  };
  const contacts = new PeerContacts({ env: { now: () => state.nowMs }, hostId, transport });
  const learn = (hostIds: readonly string[], removedHostIds: readonly string[] = []): void => {
    const hosts = hostIds.map((id) => ({ hostId: id, raftAddress: `${id}:1`, apiAddress: "", incarnation: 1 }));
    contacts.learn({ hosts, removedHostIds });
  };
  return { state, contacts, learn };
}

test("each host connects to the next three, so that three hosts connect to it", () => {
  const all = Array.from({ length: 9 }, (_, i) => `h${i}`);
  const calls = new Map<string, number>();
  for (const hostId of all) {
    const { state, contacts, learn } = bench(hostId);
    learn(all.slice(0, 5));
    learn(all.slice(5));
    contacts.poll();
    assert.equal(state.called.size, 3);
    assert.ok(!state.called.has(hostId));
    for (const target of state.called) calls.set(target, (calls.get(target) ?? 0) + 1);
  }
  assert.deepEqual(
    [...calls.values()],
    all.map(() => 3),
  );
});

test("reports how long a host has not answered, and why; a removed host is no longer contacted", () => {
  const { state, contacts, learn } = bench("a");
  assert.deepEqual(contacts.poll(), []);
  learn(["a", "b", "c"]);
  contacts.poll();
  contacts.onUnreachable("b", "bad certificate");
  contacts.onUnreachable("x", "nobody asked");
  state.open.add("c");
  state.nowMs = 3_000;
  const failing = { hostId: "b", connected: false, failingMs: 3_000, why: "bad certificate" };
  const connected = { connected: true, failingMs: 0, why: "" };
  assert.deepEqual(contacts.poll(), [failing, { hostId: "c", ...connected }]);
  state.open.add("b");
  assert.deepEqual(contacts.poll()[0], { hostId: "b", ...connected });
  state.open.delete("b");
  assert.equal(contacts.poll()[0]?.failingMs, 0, "a new silence starts from zero");
  learn([], ["b"]);
  assert.deepEqual(contacts.poll(), [{ hostId: "c", ...connected }]);
});
