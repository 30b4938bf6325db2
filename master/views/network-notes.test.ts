import assert from "node:assert/strict";
import { test } from "node:test";
import { RECENT_REPORTS } from "../detect/index.js";
import { networkNotes } from "./network-notes.js";

/** A host whose last reports have these round trips to the host "far". */
function hostOf(hostId: string, ...timesMs: number[]) {
  const contact = { hostId: "far", connected: true, failingMs: 0, why: "" };
  return { hostId, fresh: true, recentContacts: timesMs.map((ms) => [{ ...contact, roundTripMicros: 1_000 * ms }]) };
}

const always = (ms: number): number[] => Array.from({ length: RECENT_REPORTS }, () => ms);

test("status names the longest round trip that is too long for rttMs, until its advice is followed", () => {
  const hosts = [hostOf("a", ...always(110)), hostOf("b", ...always(120))];
  assert.match(networkNotes(hosts).join(), /from host b to host far takes 120 ms.*set rttMs to 150 /);
  assert.deepEqual(networkNotes(hosts, 150), []);
});

test("a line of 100 ms gets no note, also with lost packets, and neither does a new or a silent host", () => {
  const lossy = hostOf("a", 102, ...always(400).slice(1));
  assert.deepEqual(networkNotes([lossy, hostOf("b", 400), { ...hostOf("c", ...always(400)), fresh: false }]), []);
});
