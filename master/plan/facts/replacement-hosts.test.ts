/** Tests which silent hosts have a successor, and so do not count as away. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { HostLiveness } from "../../detect/index.js";
import { findReplacementHosts } from "./replacement-hosts.js";

interface Host {
  readonly raftAddress?: string;
  readonly liveness?: HostLiveness;
  readonly members?: number;
  readonly removed?: boolean;
}

function successorOf(old: Host, next: Host = {}): string | undefined {
  const hosts = Object.entries({ old: { liveness: "down", ...old }, next: { liveness: "up", ...next } });
  const mapOf = (value: (host: (typeof hosts)[number][1], hostId: string) => unknown) =>
    new Map(hosts.map(([hostId, host]) => [hostId, value(host, hostId)]));
  const db = {
    hosts: mapOf(({ raftAddress = "c:7500", removed = false }, hostId) => ({ hostId, raftAddress, removed })),
    placedCounts: mapOf(({ members }) => members),
  };
  const detector = { hosts: mapOf(({ liveness }) => ({ liveness, fresh: liveness === "up" })) };
  return findReplacementHosts({ db, detector } as unknown as Parameters<typeof findReplacementHosts>[0]).get("old");
}

test("a host counts as replaced if it is silent, has no members, and another host reports from its address", () => {
  assert.equal(successorOf({}), "next");
  assert.equal(successorOf({ liveness: "disconnected" }), "next", "as a new leading master sees it");
  assert.equal(successorOf({ liveness: "suspect" }), undefined);
  assert.equal(successorOf({ members: 1 }), undefined);
  assert.equal(successorOf({}, { raftAddress: "c:7510" }), undefined);
  assert.equal(successorOf({}, { liveness: "down" }), undefined);
  assert.equal(successorOf({}, { removed: true }), undefined);
});
