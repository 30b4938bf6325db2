/**
 * WatchedHostTable: targets by id, address and alias, and hosts that restart, move, or take the place of another one.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Hello } from "../../transport/port.js";
import { WatchedHostTable } from "./host-table.js";

function hello(hostId: string, raftAddress: string, counter = 1): Hello {
  return {
    wireVersionMin: 2,
    wireVersionMax: 2,
    deploymentId: 1,
    hostId,
    dataSetId: "d",
    incarnation: { counter, nonce: "" },
    recoveredWalSequence: 0,
    raftAddress,
  };
}

class Fixture {
  readonly answering = new Map<string, string>();
  readonly lost: string[] = [];
  readonly returned: string[] = [];
  readonly table = new WatchedHostTable(
    (target) => this.answering.get(target),
    (host) => this.lost.push(`${host.hostId}#${host.incarnation}`),
    (host) => this.returned.push(`${host.hostId}#${host.incarnation}`),
  );

  hosts(): string[] {
    return [...this.table.hosts()].map((host) => host.hostId);
  }
}

test("a host is one entry, whether members name its id, its address, or an alias", () => {
  const { table, answering, lost } = new Fixture();
  for (const target of ["h1", "a:1", "alias:1"]) table.count(target, 1, true);
  answering.set("alias:1", "h1");
  const host = table.heard(hello("h1", "a:1"), 10);
  assert.ok(host !== undefined);
  assert.deepEqual([...host.links].map((link) => link.target).sort(), ["a:1", "alias:1", "h1"]);
  table.count("b:1", 1, false);
  const link = table.link("b:1");
  assert.ok(link !== undefined);
  assert.equal(table.bind(link), undefined, "nobody answers there yet");
  answering.set("b:1", "h1");
  assert.equal(table.bind(link), host);
  assert.deepEqual(lost, []);
});

test("unknown hosts are not kept, and a host is forgotten with its last member", () => {
  const fixture = new Fixture();
  const { table, lost } = fixture;
  assert.equal(table.heard(hello("h9", "x:9"), 10), undefined);
  table.count("a:1", 1, true);
  table.count("a:1", 1, false);
  assert.equal(table.link("a:1")?.wanting, 1);
  table.heard(hello("h1", "a:1"), 10);
  table.count("a:1", -1, false);
  assert.deepEqual(fixture.hosts(), ["h1"]);
  table.count("a:1", -1, true);
  assert.deepEqual(fixture.hosts(), []);
  assert.deepEqual(lost, ["h1#1"]);
  assert.equal(table.link("a:1"), undefined);
});

test("a host returns at its first message, after a silence, and after a restart: one event each", () => {
  const { table, returned } = new Fixture();
  table.count("a:1", 1, true);
  const host = table.heard(hello("h1", "a:1", 3), 10);
  assert.ok(host !== undefined);
  table.heard(hello("h1", "a:1", 3), 20);
  assert.deepEqual(returned, ["h1#3"]);
  host.silent = true;
  table.heard(hello("h1", "a:1", 2), 30);
  assert.deepEqual(returned, ["h1#3"], "an earlier life of it does not count");
  table.heard(hello("h1", "a:1", 3), 30);
  table.heard(hello("h1", "a:1", 4), 40);
  table.heard(hello("h2", "a:1"), 50);
  table.heard(hello("h9", "x:9"), 60);
  assert.deepEqual(returned, ["h1#3", "h1#3", "h1#4", "h2#1"]);
});

test("a restart resets the state of a host; messages of the earlier start are ignored", () => {
  const { table, lost } = new Fixture();
  table.count("a:1", 1, true);
  const host = table.heard(hello("h1", "a:1", 3), 10);
  assert.ok(host !== undefined);
  host.pulsing = true;
  host.silent = true;
  assert.equal(table.heard(hello("h1", "a:1", 3), 20), host);
  assert.deepEqual([host.heardMs, host.silent, host.pulsing], [20, false, true]);
  assert.equal(table.heard(hello("h1", "a:1", 2), 30), undefined);
  assert.equal(host.heardMs, 20);
  assert.deepEqual(lost, []);
  assert.equal(table.heard(hello("h1", "a:1", 4), 40), host);
  assert.deepEqual([host.heardMs, host.pulsing, host.incarnation], [40, false, 4]);
  assert.deepEqual(lost, ["h1#4"]);
});

test("a host with a new address is a new entry, and so is another host at its address", () => {
  const fixture = new Fixture();
  const { table, lost } = fixture;
  table.count("h1", 1, true);
  table.count("a:1", 1, true);
  const first = table.heard(hello("h1", "a:1"), 10);
  const moved = table.heard(hello("h1", "b:1", 2), 20);
  assert.ok(first !== undefined && moved !== undefined && moved !== first);
  assert.deepEqual(
    [...moved.links].map((link) => link.target),
    ["h1"],
  );
  assert.deepEqual(lost, ["h1#1"]);
  assert.equal(table.heard(hello("h1", "a:1", 1), 30), undefined, "what it said before it moved");
  const heir = table.heard(hello("h2", "a:1"), 40);
  assert.deepEqual(
    [...(heir?.links ?? [])].map((link) => link.target),
    ["a:1"],
  );
  assert.deepEqual(fixture.hosts(), ["h1", "h2"]);
  const thief = table.heard(hello("h3", "a:1"), 50);
  assert.deepEqual(
    [...(thief?.links ?? [])].map((link) => link.target),
    ["a:1"],
  );
  assert.deepEqual(fixture.hosts(), ["h1", "h3"]);
  assert.deepEqual(lost, ["h1#1", "h2#1"]);
});

test("the time of a restart is recorded, at the same address and at a new one", () => {
  const { table } = new Fixture();
  table.count("h1", 1, true);
  assert.equal(table.heard(hello("h1", "a:1", 1), 10)?.restartedMs, Number.NEGATIVE_INFINITY);
  assert.equal(table.heard(hello("h1", "a:1", 2), 20)?.restartedMs, 20);
  assert.equal(table.heard(hello("h1", "b:1", 3), 30)?.restartedMs, 30);
  assert.equal(table.heard(hello("h1", "b:1", 3), 40)?.restartedMs, 30);
});
