/** Tests each rule of failure detection on virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { NodeHostInfo } from "../../shared/types/host-report.js";
import {
  deriveDetectorTiming,
  detectorTimingProblems,
  FailureDetector,
  type HostState,
  type RegisteredHost,
} from "./index.js";

const T = deriveDetectorTiming(5_000);
const STEP = 250;

import { info } from "../../test/kit/detect/detect-fixtures.js";

class Bench {
  nowMs = 0;
  readonly detector: FailureDetector;
  readonly silent = new Set<string>();
  readonly misses = new Map<string, string>();
  probing = true;
  hosts: string[];
  readonly machineOf: (hostId: string) => string;
  zoneOf = (_hostId: string): string => "";
  #sequence = 0;

  constructor(count: number, machineOf = (_hostId: string) => "", timing = T) {
    this.detector = new FailureDetector(timing, 0);
    this.machineOf = machineOf;
    this.hosts = Array.from({ length: count }, (_, i) => `h${i + 1}`);
    this.register();
    this.detector.onLink(true, 0);
  }

  register(change: Partial<RegisteredHost> = {}, of?: string): void {
    this.detector.setHosts(
      this.hosts.map((hostId) => ({
        hostId,
        raftAddress: `${hostId}:1`,
        dataSetId: `d-${hostId}`,
        pastDataSets: [],
        incarnation: { counter: 1, nonce: "n" },
        maintenance: false,
        acknowledged: false,
        zone: this.zoneOf(hostId),
        machine: this.machineOf(hostId),
        removed: false,
        ...(of === undefined || of === hostId ? change : {}),
      })),
    );
  }

  report(hostId: string, change: Partial<NodeHostInfo> = {}): string {
    this.#sequence += 1;
    const missed = this.misses.get(hostId);
    const silentPeers = missed === undefined ? [] : [{ target: missed, silentMs: T.peerEvidenceMs + 1 }];
    return this.detector.onReport(info(hostId, this.#sequence, { silentPeers, ...change }), this.nowMs);
  }

  run(forMs: number): void {
    for (let passed = 0; passed < forMs; passed += STEP) {
      this.nowMs += STEP;
      if (this.probing) this.detector.onProbe(this.nowMs);
      for (const hostId of this.hosts) if (!this.silent.has(hostId)) this.report(hostId);
      this.detector.tick(this.nowMs);
    }
  }

  lead(): this {
    this.detector.onLeadership(true, this.nowMs);
    this.run(T.warmUpCapMs + STEP);
    return this;
  }

  state(hostId: string): HostState | undefined {
    return this.detector.view().hosts.get(hostId)?.state;
  }

  get mode(): string {
    return this.detector.view().mode;
  }
}

test("timeouts keep their order with every setting, and impossible ones are named", () => {
  for (const downMs of [2_000, 5_000, 60_000, 300_000, 86_400_000])
    assert.deepEqual(detectorTimingProblems(deriveDetectorTiming(downMs)), [], `${downMs}`);
  assert.deepEqual(
    [T.reportIntervalMs, T.suspectMs, T.disconnectedMs, T.peerEvidenceMs, T.warmUpMs, T.zombieHoldMs],
    [500, 1_500, 3_000, 3_000, 3_000, 5_000],
  );
  const long = deriveDetectorTiming();
  assert.deepEqual(
    [long.reportIntervalMs, long.suspectMs, long.disconnectedMs, long.warmUpMs],
    [3_000, 10_000, 30_000, 30_000],
  );
  assert.deepEqual(
    [deriveDetectorTiming(2_000).warmUpMs, deriveDetectorTiming(2_000).zombieHoldMs],
    [3_000, 5_000],
    "floors",
  );
  assert.equal(detectorTimingProblems({ ...T, suspectMs: 100 }).length, 1);
  assert.equal(detectorTimingProblems({ ...T, warmUpCapMs: 100 }).length, 1);
});

test("Up → Suspect → Disconnected by age; Down only with a second source", () => {
  const b = new Bench(5).lead();
  assert.equal(b.state("h1"), "Up");
  b.silent.add("h1");
  b.run(T.suspectMs + STEP);
  assert.equal(b.state("h1"), "Suspect");
  b.run(T.disconnectedMs - T.suspectMs);
  assert.equal(b.state("h1"), "Disconnected");
  b.run(10 * T.downMs);
  assert.equal(b.state("h1"), "Disconnected", "nobody misses it");
  assert.match(b.detector.view().hosts.get("h1")?.reason ?? "", /no leader reports it unreachable/);
  b.misses.set("h2", "h1");
  b.run(STEP);
  assert.equal(b.state("h1"), "Down");
  b.misses.clear();
  b.run(10_000);
  assert.equal(b.state("h1"), "Down", "stays Down when leaders have replaced it");
});

test("a confirming peer may name the raft address; a silent peer and the host itself do not count", () => {
  const b = new Bench(5).lead();
  b.silent.add("h1");
  b.run(T.downMs + STEP);
  b.misses.set("h1", "h1");
  b.misses.set("h2", "h1");
  b.silent.add("h2");
  b.run(T.downMs);
  assert.equal(b.state("h1"), "Disconnected");
  b.misses.set("h3", "h1:1");
  b.run(STEP);
  assert.equal(b.state("h1"), "Down");
});

test("the clock stops while the link is cut, probes are lost or the loop stalls", () => {
  const b = new Bench(3).lead();
  const at = (): number => b.detector.view().effectiveMs;
  let before = at();
  b.detector.onLink(false, b.nowMs);
  b.run(20_000);
  assert.equal(at(), before);
  b.detector.onLink(true, b.nowMs);
  b.run(20_000);
  assert.ok(at() - before >= 20_000 - STEP);
  before = at();
  b.probing = false;
  b.run(20_000);
  assert.ok(at() - before <= T.probeTimeoutMs + STEP);
  assert.equal(b.mode, "observer");
  b.probing = true;
  b.run(5_000);
  before = at();
  b.nowMs += 60_000; // no call for a minute
  b.run(STEP);
  assert.ok(at() - before <= 2 * STEP);
  before = at();
  b.nowMs += 900;
  b.detector.onStall(900, b.nowMs);
  assert.equal(at(), before);
});

test("a stall never makes a host Suspect, even if the tick comes before the queued reports", () => {
  const b = new Bench(3).lead();
  b.nowMs += 60_000;
  b.detector.tick(b.nowMs);
  assert.equal(b.state("h1"), "Up");
});

test("after an interruption every host gets a full TTL, and nothing is planned for a while", () => {
  const b = new Bench(5).lead();
  b.detector.onLink(false, b.nowMs);
  assert.equal(b.mode, "observer");
  b.run(60_000);
  b.silent.add("h1");
  b.detector.onLink(true, b.nowMs);
  b.run(STEP);
  assert.equal(b.state("h1"), "Unknown");
  assert.equal(b.mode, "observer");
  assert.equal(b.detector.view().mayRestart, false);
  b.run(T.reconnectQuietMs);
  assert.equal(b.mode, "normal");
  b.misses.set("h2", "h1");
  b.run(T.downMs - T.reconnectQuietMs - 2 * STEP);
  assert.notEqual(b.state("h1"), "Down");
  b.run(4 * STEP);
  assert.equal(b.state("h1"), "Down");
});

test("a new leader keeps the age of a host that it heard without interruption", () => {
  const b = new Bench(5);
  b.run(10_000);
  b.silent.add("h1");
  b.misses.set("h2", "h1");
  b.run(4_000);
  b.detector.onLeadership(true, b.nowMs);
  b.run(T.downMs - 4_000 + 2 * STEP);
  assert.equal(b.state("h1"), "Down");
});

test("after a gap in its own listening a new leader grants a fresh TTL", () => {
  for (const gap of ["stall", "link"] as const) {
    const b = new Bench(5);
    b.run(10_000);
    b.silent.add("h1");
    b.misses.set("h2", "h1");
    b.run(4_000);
    if (gap === "link") b.detector.onLink(false, b.nowMs);
    b.nowMs += 2_000;
    b.detector.tick(b.nowMs);
    b.detector.onLink(true, b.nowMs);
    b.detector.onLeadership(true, b.nowMs);
    b.run(T.downMs - STEP);
    assert.notEqual(b.state("h1"), "Down", gap);
    b.run(2 * STEP);
    assert.equal(b.state("h1"), "Down", gap);
  }
});

test("no plan before warm-up; 90 % of hosts and shards; the cap ends it", () => {
  const quick = new Bench(3);
  quick.detector.onLeadership(true, 0);
  quick.run(T.warmUpMs - STEP);
  assert.equal(quick.mode, "warming");
  assert.equal(quick.detector.view().mayRestart, false);
  quick.run(STEP);
  assert.equal(quick.mode, "normal");

  const noLeaders = new Bench(3);
  noLeaders.detector.onLeadership(true, 0);
  noLeaders.detector.onCoverage(8, 10);
  noLeaders.run(T.warmUpMs + STEP);
  assert.equal(noLeaders.mode, "warming");
  assert.equal(noLeaders.detector.view().mayRestart, true, "restart in place is allowed");
  noLeaders.detector.onCoverage(9, 10);
  noLeaders.run(STEP);
  assert.equal(noLeaders.mode, "normal");

  const reinstalled = new Bench(4);
  reinstalled.silent.add("h1");
  reinstalled.register({ raftAddress: "h4:1" }, "h1");
  reinstalled.detector.onLeadership(true, 0);
  reinstalled.detector.onCoverage(10, 10);
  reinstalled.run(T.warmUpMs + STEP);
  assert.equal(reinstalled.mode, "normal", "nobody waits for a host at whose address another one reports");

  const capped = new Bench(5);
  capped.silent.add("h1").add("h2");
  capped.detector.onLeadership(true, 0);
  capped.run(T.warmUpCapMs - STEP);
  assert.equal(capped.mode, "warming");
  capped.run(STEP);
  assert.equal(capped.mode, "normal");
});

test("the warm-up ends early when all hosts have reported to this leader, and 90 % of the shards are led", () => {
  const begin = (led: number, shards: number, knowsHosts = true): Bench => {
    const b = new Bench(20);
    b.run(STEP);
    b.detector.onLeadership(true, b.nowMs);
    b.detector.onCoverage(led, shards, knowsHosts);
    return b;
  };
  const modeOf = (b: Bench): string => {
    b.run(STEP);
    assert.equal(b.detector.view().mayRestart, b.mode === "normal");
    return b.mode;
  };
  assert.equal(modeOf(begin(9, 10)), "normal");
  assert.equal(modeOf(begin(0, 0)), "normal");
  assert.equal(modeOf(begin(89, 100)), "warming");
  assert.equal(modeOf(begin(10, 10, false)), "warming", "restored masters may not know all hosts");

  const b = begin(10, 10);
  b.silent.add("h7");
  assert.equal(modeOf(b), "warming", "its last report is current, but older than this leadership");
  b.register({ empty: true }, "h7");
  assert.equal(modeOf(b), "warming", "it may get members as soon as it reports");
  b.register({ raftAddress: "h8:1" }, "h7");
  assert.equal(modeOf(b), "warming", "it has members");
  b.register({ removed: true }, "h7");
  assert.equal(modeOf(b), "normal");

  const replaced = begin(10, 10);
  replaced.silent.add("h7");
  replaced.register({ empty: true, raftAddress: "h8:1" }, "h7");
  assert.equal(modeOf(replaced), "normal", "its machine came back with an empty disk");
  b.detector.onLeadership(false, b.nowMs);
  b.detector.onLeadership(true, b.nowMs);
  assert.equal(modeOf(b), "warming", "this leadership has not looked at the shards yet");
});

test("the warm-up waits `suspectMs` for one silent machine, and as long as it can for two, or for one of two", () => {
  const warmUpMs = (machines: number, hostsEach: number, silentHosts: number, knowsHosts = true): number => {
    const b = new Bench(machines * hostsEach, (hostId) => `m${Math.ceil(Number(hostId.slice(1)) / hostsEach)}`);
    for (const hostId of b.hosts.slice(0, silentHosts)) b.silent.add(hostId);
    b.detector.onLeadership(true, 0);
    b.detector.onCoverage(10, 10, knowsHosts);
    while (b.mode === "warming") b.run(STEP);
    return b.nowMs;
  };
  for (const hostsEach of [1, 3]) {
    for (const machines of [3, 4, 9, 20]) assert.equal(warmUpMs(machines, hostsEach, hostsEach), T.suspectMs);
    assert.equal(warmUpMs(3, hostsEach, hostsEach, false), T.warmUpMs, "restored masters may not know all hosts");
    assert.equal(warmUpMs(5, hostsEach, hostsEach + 1), T.warmUpCapMs);
    for (const machines of [1, 2]) assert.equal(warmUpMs(machines, hostsEach, hostsEach), T.warmUpCapMs);
  }
  assert.equal(warmUpMs(2, 3, 1), T.suspectMs, "one host of a machine");
});

test("more than 2 hosts and 20 % silent slow down repairs", () => {
  const b = new Bench(9).lead();
  b.silent.add("h1").add("h2");
  b.run(T.downMs);
  assert.equal(b.mode, "normal");
  const braked = new Bench(9).lead();
  braked.silent.add("h1").add("h2").add("h3");
  braked.run(T.downMs);
  assert.equal(braked.mode, "braked");
  assert.equal(braked.detector.view().repairFraction, 0.1);
});

test("M7: half of the hosts, or over a third of ten, silent: observe only; 1 of 3 and 2 of 5 are repaired", () => {
  const modeWith = (hosts: number, silent: number): string => {
    const b = new Bench(hosts).lead();
    for (let i = 1; i <= silent; i++) b.silent.add(`h${i}`);
    b.run(T.downMs);
    return b.mode;
  };
  assert.deepEqual([modeWith(3, 1), modeWith(5, 2)], ["normal", "normal"]);
  assert.deepEqual(
    [modeWith(2, 1), modeWith(4, 2), modeWith(3, 2), modeWith(12, 5)],
    ["observer", "observer", "observer", "observer"],
  );
  assert.equal(modeWith(12, 4), "braked");
});

test("several hosts on each machine change no decision about outages: lost machines count, not hosts", () => {
  const modeWith = (machines: number, hostsEach: number, lost: number): string => {
    const machineOf = (hostId: string): number => Number(hostId.slice(1)) % machines;
    const b = new Bench(machines * hostsEach, (hostId) => `m${machineOf(hostId)}`).lead();
    for (const hostId of b.hosts) if (machineOf(hostId) < lost) b.silent.add(hostId);
    b.run(T.downMs);
    return b.mode;
  };
  // With hosts instead of machines, the second and the fourth line would be "observer" and "braked".
  assert.deepEqual(
    [1, 2, 3].map((lost) => modeWith(5, 1, lost)),
    ["normal", "normal", "observer"],
  );
  assert.deepEqual(
    [1, 2, 3].map((lost) => modeWith(5, 2, lost)),
    ["normal", "normal", "observer"],
  );
  assert.deepEqual(
    [1, 2].map((lost) => modeWith(3, 1, lost)),
    ["normal", "observer"],
  );
  assert.deepEqual(
    [1, 2].map((lost) => modeWith(3, 4, lost)),
    ["normal", "observer"],
  );
  for (const lost of [1, 3, 4, 5]) assert.equal(modeWith(12, 3, lost), modeWith(12, 1, lost), `${lost} of 12`);
});

test("a machine with several hosts is not a zone of its own", () => {
  const b = new Bench(12, (hostId) => `m${Number(hostId.slice(1)) % 3}`);
  b.zoneOf = (hostId) => `z${b.machineOf(hostId)}`;
  b.register();
  b.lead();
  for (const hostId of b.hosts) if (b.machineOf(hostId) === "m1") b.silent.add(hostId);
  b.run(T.downMs);
  assert.deepEqual(b.detector.view().reasons, []);
});

test("observing does not wait for a host at whose address another one reports, unless such hosts are half of all", () => {
  const b = new Bench(4, undefined, { ...T, outageExitMs: T.downMs / 5 }).lead();
  const modeWithout = (...hostIds: string[]): string => {
    b.silent.clear();
    for (const hostId of hostIds) b.silent.add(hostId);
    b.run(T.downMs - 2 * STEP);
    return b.mode;
  };
  b.register({ raftAddress: "h4:1" }, "h1");
  assert.equal(modeWithout("h1", "h2"), "observer");
  assert.equal(modeWithout("h2"), "observer", "it may come back");
  b.register({ raftAddress: "h4:1" });
  assert.equal(modeWithout("h1", "h2"), "observer");
  assert.equal(modeWithout("h1"), "normal");
});

test("observing ends when few hosts have been silent for a while, with fresh timers, or by acknowledgement", () => {
  const b = new Bench(4).lead();
  b.silent.add("h1").add("h2");
  b.run(T.downMs);
  assert.equal(b.mode, "observer");
  b.run(20 * T.outageWindowMs);
  assert.equal(b.mode, "observer", "time alone does not end it");
  b.silent.delete("h1");
  b.run(T.downMs - STEP);
  assert.equal(b.mode, "observer");
  b.run(2 * STEP);
  assert.deepEqual([b.mode, b.state("h2")], ["normal", "Unknown"]);
  const c = new Bench(4).lead();
  c.silent.add("h1").add("h2");
  c.run(T.downMs);
  c.register({ acknowledged: true }, "h1");
  c.run(STEP);
  assert.equal(c.mode, "normal", "one of two is taken for lost; the other is one silent host of three");
  c.run(20 * T.outageWindowMs);
  assert.equal(c.mode, "normal");
  const removed = new Bench(4).lead();
  removed.silent.add("h1").add("h2");
  removed.run(T.downMs);
  assert.equal(removed.mode, "observer");
  removed.register({ removed: true }, "h1");
  removed.register({ removed: true }, "h2");
  removed.run(STEP);
  assert.equal(removed.mode, "normal", "nobody waits for hosts that are gone for ever");
  const d = new Bench(6).lead();
  for (const i of [1, 2, 3, 4]) d.silent.add(`h${i}`);
  d.run(T.downMs);
  d.register({ acknowledged: true }, "h1");
  d.run(STEP);
  assert.equal(d.mode, "observer", "three of the other five are still silent");
});

test("a host that fails while an outage is ending is an ordinary failure, and half of all are a new outage", () => {
  for (const [failing, mode] of [
    [["h3"], "normal"],
    [["h3", "h4"], "observer"],
  ] as const) {
    const b = new Bench(4).lead();
    b.silent.add("h1").add("h2");
    b.run(T.downMs);
    b.silent.clear();
    b.run(STEP);
    for (const hostId of failing) b.silent.add(hostId);
    assert.ok(T.disconnectedMs + STEP < T.outageExitMs);
    b.run(3 * T.outageExitMs);
    assert.equal(b.mode, mode);
  }
});

test("when an outage ends, hosts that report stay fresh, and a silent one gets a full timeout", () => {
  const b = new Bench(10).lead();
  b.misses.set("h10", "h1");
  for (const hostId of b.hosts.slice(0, 5)) b.silent.add(hostId);
  b.run(2 * T.downMs);
  assert.deepEqual([b.mode, b.state("h1")], ["observer", "Down"]);
  for (const hostId of b.hosts.slice(1)) b.silent.delete(hostId);
  for (let ms = 0; ms < 2 * T.outageExitMs && b.mode === "observer"; ms += STEP) b.run(STEP);
  const unheard = b.hosts.filter((hostId) => b.detector.view().hosts.get(hostId)?.fresh !== true);
  assert.deepEqual([b.mode, unheard], ["normal", ["h1"]]);
  b.run(T.downMs);
  assert.equal(b.state("h1"), "Disconnected");
  b.run(STEP);
  assert.equal(b.state("h1"), "Down");
});

test("a crash is recorded across the end of an outage, but not across a time in which the master could not listen", () => {
  for (const losesLink of [false, true]) {
    const b = new Bench(10).lead();
    for (const hostId of b.hosts.slice(0, 5)) b.silent.add(hostId);
    b.run(2 * T.downMs);
    for (const hostId of b.hosts.slice(1)) b.silent.delete(hostId);
    for (let ms = 0; ms < 2 * T.outageExitMs && b.mode === "observer"; ms += STEP) b.run(STEP);
    assert.equal(b.mode, "normal");
    if (losesLink) for (const isLinked of [false, true]) b.detector.onLink(isLinked, b.nowMs);
    b.report("h1", { incarnation: { counter: 2, nonce: "m" } });
    assert.equal(b.detector.view().hosts.get("h1")?.crashedMs === undefined, losesLink);
  }
});

test("an outage names the hosts that it waits for; they have members, and were not silent long before", () => {
  const excuses: ((b: Bench) => void)[] = [
    (b) => b.register({ empty: true }, "h3"),
    (b) => b.run(T.disconnectedMs + T.outageWindowMs + 2 * STEP),
  ];
  for (const excuse of excuses) {
    const b = new Bench(3).lead();
    b.silent.add("h3");
    excuse(b);
    b.silent.add("h1").add("h2");
    b.detector.onLink(false, b.nowMs);
    b.detector.onLink(true, b.nowMs);
    b.run(T.downMs);
    assert.deepEqual(b.detector.view().reasons, [{ kind: "outage", gone: ["h1", "h2"], running: [] }]);
    b.silent.delete("h1");
    b.silent.delete("h2");
    b.run(T.outageExitMs + 2 * STEP);
    assert.equal(b.mode, "normal");
  }
});

test("an outage does not wait for a host that is put into maintenance meanwhile", () => {
  const b = new Bench(4).lead();
  b.silent.add("h1").add("h2");
  b.run(T.downMs);
  b.register({ maintenance: true }, "h1");
  b.silent.delete("h2");
  b.run(T.outageExitMs + 2 * STEP);
  assert.equal(b.mode, "normal");
});

test("flapping: a returning host stays Suspect for a while, longer each time", () => {
  const b = new Bench(5).lead();
  const flap = (): number => {
    b.silent.add("h1");
    b.run(T.disconnectedMs + 2 * STEP);
    b.silent.delete("h1");
    b.run(STEP);
    let ms = 0;
    while (b.state("h1") === "Suspect" && ms < 60_000) {
      b.run(STEP);
      ms += STEP;
    }
    return ms;
  };
  const first = flap();
  const second = flap();
  assert.ok(first >= T.flapCoolMs - STEP, `${first}`);
  assert.ok(second > first, `${second} after ${first}`);
});

test("Restarted, Wiped, Stopping, Maintenance, Removed", () => {
  const b = new Bench(5).lead();
  assert.equal(b.report("h1", { incarnation: { counter: 2, nonce: "m" } }), "accepted");
  assert.equal(b.state("h1"), "Restarted");
  b.hosts = ["h2", "h3", "h4", "h5"];
  b.report("h2", { dataSetId: "another", incarnation: { counter: 1, nonce: "q" } });
  assert.equal(b.state("h2"), "Wiped");
  assert.equal(b.report("h2"), "stale", "the old disk is not believed any more");
  b.report("h3", { stopping: true });
  assert.equal(b.state("h3"), "Stopping");
  b.register({ maintenance: true }, "h4");
  assert.equal(b.state("h4"), "Maintenance");
  b.register({ removed: true }, "h5");
  assert.equal(b.state("h5"), "Removed");
});

test("a report that was made before the announcement of a stop, but sent after it, does not turn the stop into a crash", () => {
  const { detector } = new Bench(1).lead();
  const host = () => detector.view().hosts.get("h1");
  assert.equal(detector.onReport(info("h1", 1_000, { stopping: true }), 0), "accepted");
  assert.equal(detector.onReport(info("h1", 1_001), 0), "accepted");
  assert.equal(detector.onReport(info("h1", 1, { incarnation: { counter: 2, nonce: "m" } }), 0), "accepted");
  assert.deepEqual([host()?.state, host()?.crashedMs], ["Restarted", undefined]);
});

test("a host that keeps reporting after it has announced a stop is up again", () => {
  const b = new Bench(3).lead();
  b.report("h1", { stopping: true });
  b.run(2 * T.suspectMs);
  assert.equal(b.state("h1"), "Up");
});

test("older starts, repeated reports, clones and replaced data sets are ignored", () => {
  const b = new Bench(1);
  assert.equal(b.detector.onReport(info("h1", 5), 0), "accepted");
  assert.equal(b.detector.onReport(info("h1", 5), 0), "duplicate");
  assert.equal(b.detector.onReport(info("h1", 9, { incarnation: { counter: 0, nonce: "n" } }), 0), "stale");
  assert.equal(b.detector.onReport(info("h1", 9, { incarnation: { counter: 1, nonce: "clone" } }), 0), "cloned");
  assert.equal(b.state("h1"), "Cloned");
  b.register({ pastDataSets: ["old"] });
  assert.equal(b.detector.onReport(info("h1", 9, { dataSetId: "old" }), 0), "stale");
  // The data set that this master heard last was replaced while the master was away.
  b.register({ dataSetId: "new", pastDataSets: ["old", "d-h1"] });
  assert.equal(b.detector.onReport(info("h1", 1, { dataSetId: "new" }), 0), "accepted");
});

test("a host that returns with an older copy of its directory is Refused immediately (P49)", () => {
  const b = new Bench(2).lead();
  for (const [why, change] of [
    ["an earlier start", { incarnation: { counter: 0, nonce: "z" } }],
    [
      "a log that ends earlier",
      { incarnation: { counter: 3, nonce: "z" }, recoveredSequence: 499, durableSequence: 600 },
    ],
    ["an empty log", { incarnation: { counter: 3, nonce: "z" }, recoveredSequence: 0, durableSequence: 0 }],
  ] as const) {
    b.silent.clear();
    b.report("h1", { incarnation: { counter: 2, nonce: "m" }, durableSequence: 500, recoveredSequence: 300 });
    assert.equal(b.report("h1", change), "stale", why);
    b.silent.add("h1");
    b.run(T.suspectMs + STEP);
    const refused = b.report("h1", change);
    b.run(STEP);
    assert.equal(b.state("h1"), "Refused", why);
    const refusal = b.detector.refusalOf("h1", "stale");
    assert.equal(refusal?.code, "DL_ERR_DATA_STALE");
    assert.match(
      b.detector.view().hosts.get("h1")?.reason ?? "",
      /old copy: (its start counter is 0|it recovered its log up to (499|0),)/,
    );
    assert.equal(refused, "stale");
  }
  assert.equal(
    b.report("h1", { incarnation: { counter: 3, nonce: "y" }, recoveredSequence: 500, durableSequence: 500 }),
    "accepted",
  );
});

test("a host that reports its own directory as unusable is Refused, with its reason", () => {
  const b = new Bench(2).lead();
  b.hosts = ["h2"];
  assert.equal(b.report("h1", { directoryFault: "DL_ERR_DATA_STALE: h2 knows better" }), "accepted");
  assert.equal(b.state("h1"), "Refused");
  assert.equal(b.detector.view().hosts.get("h1")?.reason, "DL_ERR_DATA_STALE: h2 knows better");
  b.report("h1");
  assert.equal(b.state("h1"), "Up");
});

test("a second process with a host's identity is refused; the first one is Cloned while it reports (P50)", () => {
  const b = new Bench(1).lead();
  // A copy with a later start that its peers have already refused must not replace the running process.
  const copy = { incarnation: { counter: 2, nonce: "copy" }, directoryFault: "DL_ERR_DATA_STALE: no" };
  assert.equal(b.report("h1", copy), "cloned");
  assert.equal(b.state("h1"), "Cloned");
  assert.equal(b.detector.refusalOf("h1", "cloned")?.code, "DL_ERR_HOST_CLONED");
  b.run(T.disconnectedMs + STEP);
  assert.equal(b.state("h1"), "Up");
  // Without evidence from peers the later start replaces the first process, which is then refused.
  assert.equal(b.report("h1", { incarnation: { counter: 2, nonce: "copy" } }), "accepted");
  assert.equal(b.report("h1"), "cloned");
  assert.match(b.detector.refusalOf("h1", "cloned")?.detail ?? "", /starts 1 and 2 both report/);
  assert.equal(b.detector.refusalOf("h1", "duplicate"), undefined);
});
