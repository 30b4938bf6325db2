/** A transport with peer rules supports all optional functions of the transport that it wraps. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Hello, Transport, TransportFactory } from "../transport/index.js";
import { withPeerRules } from "./peer-rules.js";

test("a host that requires a feature level of its peers still learns which host is at an address", () => {
  const peer = { hostId: "host-1", raftAddress: "127.0.0.1:1" } as unknown as Hello;
  const under = { peerAt: (target: string) => (target === peer.raftAddress ? peer : undefined) };
  const make = withPeerRules({ requiredLevel: () => 1, onPeer: () => {} }, () => under as unknown as Transport);
  const network = make({ hello: () => ({}) } as unknown as Parameters<TransportFactory>[0]);
  assert.equal(network.peerAt?.(peer.raftAddress), peer);
  assert.equal(network.peerAt?.("127.0.0.1:2"), undefined);
});
