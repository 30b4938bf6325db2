/** Tests the detection of hosts that masters hear but their peers cannot reach. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { PeerContact } from "../../shared/types/host-report.js";
import { info } from "../../test/kit/detect/detect-fixtures.js";
import { deriveDetectorTiming, FailureDetector } from "./index.js";
import { analyzePeerConnectivity, type PeerConnectionAttempt } from "./isolation.js";

/** A ring in which each host calls the next three. Calls for which `broken` returns true fail. */
function ring(count: number, broken: (from: number, to: number) => boolean): PeerConnectionAttempt[] {
  const attempts: PeerConnectionAttempt[] = [];
  for (let from = 0; from < count; from++) {
    for (let step = 1; step <= Math.min(3, count - 1); step++) {
      const to = (from + step) % count;
      const failed = broken(from, to);
      attempts.push({ from: `h${from}`, to: `h${to}`, connected: !failed, failed, why: "refused" });
    }
  }
  return attempts;
}

const isolated = (attempts: readonly PeerConnectionAttempt[]): string[] =>
  [...analyzePeerConnectivity(attempts).isolated.keys()].sort();

test("the host whose connections fail is isolated, and not those that cannot reach it", () => {
  for (const count of [3, 4, 7, 20]) {
    assert.deepEqual(isolated(ring(count, () => false)), []);
    assert.deepEqual(isolated(ring(count, (from, to) => from === 1 || to === 1)), ["h1"], `both ways, ${count}`);
    assert.deepEqual(
      isolated(ring(count, (_from, to) => to === 1)),
      ["h1"],
      `its certificate lacks its name, ${count}`,
    );
    assert.deepEqual(isolated(ring(count, (from) => from === 1)), ["h1"], `it trusts nobody, ${count}`);
    const one = ring(count, (from, to) => from === 0 && to === 1);
    assert.deepEqual(isolated(one), [], `one broken connection, ${count}`);
  }
});

test("hosts beside several isolated ones stay in use", () => {
  const bad = new Set([1, 2, 3]);
  const names = ["h1", "h2", "h3"];
  assert.deepEqual(isolated(ring(12, (from, to) => bad.has(from) || bad.has(to))), names);
  assert.deepEqual(isolated(ring(12, (_from, to) => bad.has(to))), names, "h0 reaches none of those that it calls");
});

test("of two hosts that cannot reach each other, one is isolated", () => {
  assert.equal(isolated(ring(2, () => true)).length, 1);
});

test("a partition of a large deployment is judged as fast as a healthy one, and leaves one side in use", () => {
  const all = ring(3_000, (from, to) => from % 5 < 2 !== to % 5 < 2);
  let reads = 0;
  const counted = all.map((attempt) => ({
    ...attempt,
    get failed() {
      reads += 1;
      return attempt.failed;
    },
  }));
  const found = isolated(counted);
  assert.ok(found.length > 0 && found.length < 1_500, `${found.length}`);
  assert.ok(reads < 20 * all.length, `${reads} reads of ${all.length} attempts`);
});

test("the reason names both directions and the reported errors", () => {
  const { isolated: found } = analyzePeerConnectivity(ring(4, (from, to) => from === 1 || to === 1));
  assert.equal(found.get("h1"), "3 of 3 hosts cannot reach it, it cannot reach 3 of 3 hosts (host h0 says: refused)");
});

const T = deriveDetectorTiming(5_000);
const STEP_MS = 250;

class Bench {
  readonly detector = new FailureDetector(T, 0);
  readonly brokenMs = new Map<string, number>();
  readonly starts = new Map<string, number>();
  readonly hosts = ["h1", "h2", "h3", "h4"];
  /** Hosts that send no reports, but are still called by others. */
  readonly called = new Set<string>();
  nowMs = 0;
  #sequence = 0;

  constructor() {
    this.detector.setHosts(
      this.hosts.map((hostId) => {
        const known = {
          dataSetId: `d-${hostId}`,
          pastDataSets: [],
          incarnation: { counter: 1, nonce: "n" },
          zone: "",
          machine: "",
        };
        const state = { maintenance: false, acknowledged: false, removed: false };
        return { hostId, raftAddress: `${hostId}:1`, ...known, ...state };
      }),
    );
    this.detector.onLink(true, 0);
    this.detector.onLeadership(true, 0);
  }

  run(forMs: number): this {
    for (let passed = 0; passed < forMs; passed += STEP_MS) {
      this.nowMs += STEP_MS;
      this.#sequence += 1;
      this.detector.onProbe(this.nowMs);
      for (const hostId of this.hosts) {
        const counter = this.starts.get(hostId) ?? 1;
        const said = {
          contacts: this.#contactsOf(hostId),
          incarnation: { counter, nonce: `${counter === 1 ? "n" : counter}` },
        };
        this.detector.onReport(info(hostId, this.#sequence, said), this.nowMs);
      }
      this.detector.tick(this.nowMs);
    }
    return this;
  }

  #contactsOf(hostId: string): PeerContact[] {
    return [...this.hosts, ...this.called]
      .filter((other) => other !== hostId)
      .map((other) => {
        const sinceMs = this.brokenMs.get(hostId) ?? this.brokenMs.get(other);
        const connected = sinceMs === undefined;
        return { hostId: other, connected, failingMs: connected ? 0 : this.nowMs - sinceMs, why: "bad certificate" };
      });
  }

  state(hostId: string): string | undefined {
    return this.detector.view().hosts.get(hostId)?.state;
  }

  states(): string {
    return this.hosts.map((hostId) => this.state(hostId)).join(" ");
  }
}

test("a host that masters hear and its peers do not reach is Isolated, with its reason, and recovers by itself", () => {
  const b = new Bench().run(20_000);
  assert.equal(b.states(), "Up Up Up Up");
  b.brokenMs.set("h2", b.nowMs);
  b.run(T.reachMs - STEP_MS);
  assert.equal(b.states(), "Up Up Up Up", "a connection that broke a moment ago means nothing");
  assert.equal(b.detector.view().hosts.get("h2")?.reached, false, "it is the last choice already");
  b.run(2 * STEP_MS);
  assert.equal(b.states(), "Up Isolated Up Up");
  assert.match(b.detector.view().hosts.get("h2")?.reason ?? "", /peers cannot reach it: .*bad certificate/);
  b.brokenMs.clear();
  b.run(STEP_MS);
  assert.equal(b.states(), "Up Up Up Up");
});

test("an isolated host stays isolated while the hosts that call it are away", () => {
  const b = new Bench().run(20_000);
  b.brokenMs.set("h2", b.nowMs);
  b.run(2 * T.reachMs);
  const others = b.hosts.splice(0, b.hosts.length, "h2").filter((hostId) => hostId !== "h2");
  b.run(2 * T.disconnectedMs);
  assert.equal(b.states(), "Isolated");
  b.brokenMs.clear();
  b.run(T.reachMs);
  assert.equal(b.states(), "Isolated", "nobody has reached it yet");
  b.hosts.push(...others);
  b.run(STEP_MS);
  assert.equal(b.state("h2"), "Up");
});

test("a restarted host is not judged by reports about its earlier silence", () => {
  const b = new Bench().run(20_000);
  b.starts.set("h3", 2);
  b.brokenMs.set("h3", b.nowMs - 60_000);
  b.run(T.reachMs - STEP_MS);
  assert.doesNotMatch(b.states(), /Isolated/);
  b.run(T.reachMs);
  assert.equal(b.states(), "Up Up Isolated Up");
});

test("a dead host without members is Down because its callers say so, also after they restarted", () => {
  const b = new Bench().run(20_000);
  const dead = b.hosts.pop() ?? "";
  b.called.add(dead);
  b.brokenMs.set(dead, b.nowMs);
  b.run(T.downMs + STEP_MS);
  assert.equal(b.state(dead), "Down");
  // The masters were disconnected, too, so every host gets a new timeout.
  b.detector.onLink(false, b.nowMs);
  b.run(STEP_MS);
  b.detector.onLink(true, b.nowMs);
  for (const hostId of b.hosts) b.starts.set(hostId, 2);
  b.brokenMs.set(dead, b.nowMs);
  b.run(STEP_MS);
  assert.equal(b.state(dead), "Unknown");
  b.run(T.downMs + STEP_MS);
  assert.equal(b.state(dead), "Down");
});

test("a silent host that some peer still reaches is only cut off from the bus, and not Down", () => {
  const b = new Bench().run(20_000);
  b.called.add(b.hosts.pop() ?? "");
  b.run(10 * T.downMs);
  assert.equal(b.state("h4"), "Disconnected");
});
