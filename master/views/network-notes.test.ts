import assert from "node:assert/strict";
import { test } from "node:test";
import { describeExcessiveRoundTrip } from "./network-notes.js";

function hostOf(hostId: string, ms: number) {
  return {
    hostId,
    fresh: true,
    roundTrips: new Map([["far", { roundTripMicros: 1_000 * ms, reports: 0, shortest: 0 }]]),
  };
}

test("status names the longest round trip that is too long for rttMs, until its advice is followed", () => {
  const hosts = [hostOf("a", 110), hostOf("b", 120)];
  assert.match(describeExcessiveRoundTrip(hosts).join(), /from host b to host far takes 120 ms.*set rttMs to 150 /);
  assert.deepEqual(describeExcessiveRoundTrip(hosts, 150), []);
});

test("a round trip of 100 ms gets no note, and neither does a silent host", () => {
  assert.deepEqual(describeExcessiveRoundTrip([hostOf("a", 102), { ...hostOf("b", 400), fresh: false }]), []);
});
