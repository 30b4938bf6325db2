import assert from "node:assert/strict";
import { test } from "node:test";
import { networkNotes } from "./network-notes.js";

function hostOf(hostId: string, ms: number) {
  return {
    hostId,
    fresh: true,
    roundTrips: new Map([["far", { roundTripMicros: 1_000 * ms, reports: 0, shortest: 0 }]]),
  };
}

test("status names the longest round trip that is too long for rttMs, until its advice is followed", () => {
  const hosts = [hostOf("a", 110), hostOf("b", 120)];
  assert.match(networkNotes(hosts).join(), /from host b to host far takes 120 ms.*set rttMs to 150 /);
  assert.deepEqual(networkNotes(hosts, 150), []);
});

test("a round trip of 100 ms gets no note, and neither does a silent host", () => {
  assert.deepEqual(networkNotes([hostOf("a", 102), { ...hostOf("b", 400), fresh: false }]), []);
});
