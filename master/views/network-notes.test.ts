import assert from "node:assert/strict";
import { test } from "node:test";
import { networkNotes } from "./network-notes.js";

function reportOf(hostId: string, ms: number) {
  return { hostId, contacts: [{ hostId: "far", connected: true, failingMs: 0, why: "", roundTripMicros: 1_000 * ms }] };
}

test("status names the longest round trip that is too long for rttMs, until its advice is followed", () => {
  assert.deepEqual(networkNotes([reportOf("a", 175), { hostId: "b" }]), []);
  const reports = [reportOf("a", 210), reportOf("b", 220)];
  assert.match(networkNotes(reports).join(), /from host b to host far takes 220 ms.*set rttMs to 250 /);
  assert.deepEqual(networkNotes(reports, 250), []);
});
