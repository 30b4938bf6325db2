/**
 * Tests placement rules: their syntax, that shards reach and keep the required placement, and that nothing moves back
 * and forth if it is impossible.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { CONFIG, WorldHost } from "../../../test/sim/planner/planner-data-plane.js";
import { specOf, TIMING, World } from "../../../test/sim/planner/planner-world.js";
import { explainShard, forecastSpecChange } from "../index.js";
import { describeWaitReasons } from "../pass/wait-text.js";
import { findPlacementRulesProblem, parsePlacementRules, unmatchedRuleWarnings } from "./placement-rules.js";

const LONG_MS = 240_000;

function settled(world: World): void {
  const whole = world.runUntil(() => world.whole, LONG_MS);
  assert.deepEqual(world.violations, []);
  assert.ok(whole, explainShard(world.view(), 0, 1).join("\n"));
}

function quiet(world: World): void {
  world.run(TIMING.zombieHoldMs + 2 * CONFIG.coolMs + CONFIG.calmMs + 10_000);
  for (let i = 0; i < 10; i++) assert.deepEqual(world.step().actions, []);
}

/** Letters are the zones of the hosts: "aabc" means h1 and h2 in zone a, h3 in b, h4 in c. */
function zoned(letters: string, more: (i: number) => Readonly<Record<string, string>> = () => ({})): World {
  return World.ready(letters.length, [], (i) => ({ zone: letters[i - 1] ?? "", ...more(i) }));
}

function values(world: World, hostIds: Iterable<string>, key = "zone"): string[] {
  return [...hostIds].map((h) => world.hosts.get(h)?.labels[key] ?? "").sort();
}

function voters(world: World): string[] {
  return [...(world.shards.get(1)?.membership.voters.values() ?? [])];
}

function readers(world: World): string[] {
  return [...(world.shards.get(1)?.membership.nonVotings.values() ?? [])].sort();
}

test("rules as text: valid ones are parsed, errors in the others are named", () => {
  const { rules, problems } = parsePlacementRules([
    "placement:vary=geo:zone",
    "vary=rack!",
    "placement:member=3;host:class=storage;gpu",
    "placement:replica:read=2;geo:region=us",
    "cover=group=banana;ssd",
    "leader=geo:zone=a",
    "balance=off",
  ]);
  assert.deepEqual(problems, []);
  assert.deepEqual(rules, {
    vary: [
      { key: "geo:zone", strict: false },
      { key: "rack", strict: true },
    ],
    voters: [
      { key: "host:class", value: "storage" },
      { key: "gpu", value: undefined },
    ],
    members: 3,
    groups: [{ name: "read", count: 2, filters: [{ key: "geo:region", value: "us" }] }],
    cover: [
      [
        { key: "group", value: "banana" },
        { key: "ssd", value: undefined },
      ],
    ],
    leader: [{ key: "geo:zone", value: "a" }],
    balance: "off",
  });
  const wrong = [
    "zone",
    "colour=red",
    "vary=",
    "vary=a;b",
    "member=0",
    "member=three",
    "replica:member=1",
    "replica:=1",
  ];
  for (const text of wrong) assert.equal(parsePlacementRules([text]).problems.length, 1, text);
  for (const twice of ["vary=a", "member=3", "replica:r=1", "leader=a"]) {
    assert.equal(parsePlacementRules([twice, twice]).problems.length, 1, twice);
  }
  const problem = (placement: string[], nonVotings = 0) =>
    findPlacementRulesProblem({ voters: 3, nonVotings, placement });
  assert.match(problem(["member=5"]) ?? "", /requires 5 members, the shard has 3 voters/);
  assert.match(problem(["replica:r=2"], 1) ?? "", /groups have 2 members, expected 1/);
  assert.equal(problem(["member=3;zone=a", "replica:r=2"], 2), undefined);
});

test("vary: one voter per zone; after the permanent loss of a zone the second copy goes to the emptiest zone", () => {
  const world = zoned("aaabbc");
  world.createShard({ placement: ["vary=zone"] });
  settled(world);
  assert.deepEqual(values(world, voters(world)), ["a", "b", "c"]);
  world.kill(6);
  assert.ok(world.runUntil(() => !voters(world).includes("h6") && world.whole, LONG_MS));
  assert.equal(new Set(values(world, voters(world))).size, 2);
  world.host(6);
  world.start(6);
  assert.ok(
    world.runUntil(() => new Set(values(world, voters(world))).size === 3, LONG_MS),
    "back when there is a host again",
  );
  settled(world);
  quiet(world);
});

test("vary, strict: two voters in two zones rather than two in one, with the reason; a new zone is used", () => {
  const world = zoned("aabbc");
  world.createShard({ placement: ["vary=zone!"] });
  settled(world);
  assert.deepEqual(values(world, voters(world)), ["a", "b", "c"]);
  world.kill(5);
  world.run(60_000);
  assert.ok(voters(world).includes("h5"), "the lost voter stays: there is no place for another");
  assert.match(describeWaitReasons(world.lastPlan?.shards[0]?.waits ?? []), /with a label zone that another voter has/);
  assert.equal(world.lastPlan?.shards[0]?.health, "unplaceable");
  const host = new WorldHost("h6");
  host.labels = { zone: "d" };
  world.hosts.set("h6", host);
  assert.ok(world.runUntil(() => voters(world).includes("h6") && world.whole, LONG_MS));
});

test("several keys are satisfied in order, the first one first", () => {
  const world = zoned("aabbcc", (i) => ({ rack: `r${i % 2}` }));
  world.createShard({ placement: ["vary=zone", "vary=rack"] });
  settled(world);
  assert.deepEqual(values(world, voters(world)), ["a", "b", "c"]);
  assert.equal(new Set(values(world, voters(world), "rack")).size, 2, "not all in one rack");
});

test("voters only where the filter matches; a host that loses the label is left after the replacement is ready", () => {
  const world = zoned("abcde", (i) => (i <= 4 ? { disk: "ssd" } : {}));
  world.createShard({ placement: ["member=3;disk=ssd"] });
  settled(world);
  quiet(world);
  assert.ok(!voters(world).includes("h5"));
  const left = voters(world)[0] ?? "";
  world.host(Number(left.slice(1))).labels = { zone: "a" };
  let fewest = 3;
  assert.ok(
    world.runUntil(() => {
      fewest = Math.min(fewest, voters(world).length);
      return !voters(world).includes(left) && world.whole;
    }, LONG_MS),
  );
  assert.equal(fewest, 3);
  quiet(world);
  // No other host has the label. If the next host loses it, too, the status shows that, and the voter stays.
  const next = voters(world)[0] ?? "";
  world.host(Number(next.slice(1))).labels = { zone: "b" };
  const { length } = world.requests;
  world.run(60_000);
  assert.equal(world.requests.length, length, "never churned");
  assert.ok(voters(world).includes(next));
  assert.match(explainShard(world.view(), 0, 1).join("\n"), /rule violated: voter .* is on a host without disk=ssd/);
});

test("groups do not hide each other or voters: each has its own members", () => {
  const world = zoned("aaabbb");
  world.createShard({ placement: ["vary=zone", "replica:near=2;zone=a", "replica:far=1;zone=b"] });
  settled(world);
  assert.deepEqual(values(world, readers(world)), ["a", "a", "b"].slice(0, readers(world).length));
  const lost = readers(world).find((h) => world.hosts.get(h)?.labels["zone"] === "b") ?? "";
  assert.equal(readers(world).length, 3);
  quiet(world);
  world.kill(Number(lost.slice(1)));
  world.run(60_000);
  const status = world.lastPlan?.shards[0];
  assert.match(describeWaitReasons(status?.waits ?? []), /missing group far/);
  assert.deepEqual(values(world, readers(world)), ["a", "a"], "the other group is not touched");
  world.start(Number(lost.slice(1)));
  settled(world);
  quiet(world);
  const near = readers(world).find((h) => world.hosts.get(h)?.labels["zone"] === "a") ?? "";
  world.kill(Number(near.slice(1)));
  world.run(60_000);
  assert.match(describeWaitReasons(world.lastPlan?.shards[0]?.waits ?? []), /missing group near/);
  assert.deepEqual(values(world, readers(world)), ["a", "b"], "the member of the far group does not stand in for it");
});

test("cover follows hosts that join, leave and change", () => {
  const world = zoned("aabbb", (i) => (i <= 2 ? { edge: "yes" } : {}));
  world.createShard({ voters: 1, placement: ["member=1;zone=b", "cover=edge"] });
  settled(world);
  assert.deepEqual(readers(world), ["h1", "h2"]);
  quiet(world);
  const host = new WorldHost("h6");
  host.labels = { zone: "c", edge: "" };
  world.hosts.set("h6", host);
  assert.ok(world.runUntil(() => readers(world).includes("h6") && world.whole, LONG_MS));
  world.host(1).labels = { zone: "a" };
  assert.ok(world.runUntil(() => !readers(world).includes("h1") && world.whole, LONG_MS));
  world.commit({ kind: "drainHosts", hostIds: ["h2"], draining: true, reason: "", atMs: 0 });
  assert.ok(world.runUntil(() => !readers(world).includes("h2") && world.whole, LONG_MS));
  world.kill(6);
  assert.ok(world.runUntil(() => readers(world).length === 0, LONG_MS));
  world.start(6);
  assert.ok(world.runUntil(() => readers(world).includes("h6") && world.whole, LONG_MS));
  quiet(world);
});

test("leaders move to hosts that match their rule, and return after an absence, without conflicting transfers", () => {
  const world = zoned("abc");
  for (let i = 0; i < 9; i++) world.createShard({ placement: ["leader=zone=b"] });
  settled(world);
  const ledIn = (): string[] =>
    [...world.shards.values()].map((s) => values(world, [s.membership.voters.get(s.leader) ?? ""])[0] ?? "");
  assert.ok(world.runUntil(() => ledIn().every((zone) => zone === "b"), LONG_MS));
  quiet(world);
  assert.ok(
    ledIn().every((zone) => zone === "b"),
    "balance does not take them away",
  );
  world.kill(2);
  world.run(4_000);
  assert.ok(!ledIn().includes("b"));
  assert.match(explainShard(world.view(), 0, 1).join("\n"), /rule violated: leader \d is on a host without zone=b/);
  world.start(2);
  assert.ok(world.runUntil(() => ledIn().every((zone) => zone === "b"), LONG_MS));
  quiet(world);
});

test("changed rules are established by moves, without ever reducing the number of voters", () => {
  const world = zoned("aaabbb");
  world.createShard({ placement: ["member=3;zone=a"] });
  settled(world);
  quiet(world);
  world.commit({ kind: "updateSpec", shardId: 1, spec: specOf({ placement: ["member=3;zone=b"] }), atMs: 0 });
  let fewest = 3;
  assert.ok(
    world.runUntil(() => {
      fewest = Math.min(fewest, voters(world).length);
      return values(world, voters(world)).join("") === "bbb" && world.whole;
    }, LONG_MS),
    explainShard(world.view(), 0, 1).join("\n"),
  );
  assert.equal(fewest, 3);
  quiet(world);
});

test("the preview of a changed rule shows the voters that move; a rule without matching hosts is refused", () => {
  const world = zoned("aaab", (i) => (i === 4 ? { disk: "ssd" } : {}));
  world.createShard({ placement: ["member=3;zone=a"] });
  settled(world);
  const changed = (...placement: string[]) => {
    const shard = world.state.shards.get(1);
    assert.ok(shard !== undefined);
    return forecastSpecChange(world.view(), shard, { ...shard.spec, placement });
  };
  assert.deepEqual(changed("member=3"), { lines: ["no member is added or removed"], against: "" });
  const nowhere = changed("member=3;gpu");
  assert.match(
    nowhere.against,
    /voter 1 on h\d violates a rule, and no other host can take it: .*4 without gpu; voter 2 on/,
  );
  const some = changed("member=3;disk=ssd");
  assert.match(
    some.lines.join(),
    /^voter 1 moves from h\d, for example to h4, when balancing runs: see drumline plan$/,
  );
  assert.match(some.against, /^voter 2 on h\d violates a rule.*; voter 3 on/);
});

test("voters on hosts without the label of a `vary` rule are reported", () => {
  const world = World.ready(3);
  world.createShard({ placement: ["vary=rack"] });
  settled(world);
  assert.match(explainShard(world.view(), 0, 1).join("\n"), /voters 1 and 2 are both on hosts without rack/);
});

test("leader: also holds while hosts lead equally many shards", () => {
  const world = zoned("abc");
  const zones = ["a", "b", "c", "a", "b", "c"];
  for (const zone of zones) world.createShard({ placement: [`leader=zone=${zone}`] });
  const ledIn = (): string =>
    [...world.shards.values()].flatMap((s) => values(world, [s.membership.voters.get(s.leader) ?? ""])).join();
  assert.ok(
    world.runUntil(() => ledIn() === zones.join(), LONG_MS),
    ledIn(),
  );
});

test("the preview of a changed spec counts the pair of a joint configuration as one member", () => {
  const world = zoned("aaaaa");
  world.createShard({});
  settled(world);
  const shard = world.state.shards.get(1) ?? assert.fail();
  const before = shard.confirmed ?? assert.fail();
  const free = [...world.state.view().hosts.values()].find(
    ({ hostId }) => ![...before.voters.values()].includes(hostId),
  );
  const voters = new Map([...before.voters, [99, free?.hostId ?? ""]]);
  const paired = { ...shard, confirmed: { ...before, voters, joint: { outgoing: 1, incoming: 99 } } };
  const preview = (count: number): string =>
    forecastSpecChange(world.view(), paired, { ...shard.spec, voters: count }).lines.join("; ");
  assert.equal(preview(3), "no member is added or removed");
  assert.equal(preview(1), "2 of 3 members of role voter leave");
  assert.match(preview(4), /^one more of role voter/);
});

test("the preview of a group of non-voting members names a host that fits its rule", () => {
  const world = zoned("aaabcd");
  world.createShard({ placement: ["member=3;zone=a", "replica:read=1;zone=d"] });
  settled(world);
  const shard = world.state.shards.get(1) ?? assert.fail();
  const preview = (zone: string): string => {
    const spec = { ...shard.spec, placement: [`replica:read=1;zone=${zone}`] };
    assert.equal(findPlacementRulesProblem(spec), undefined, "the group needs no number of non-voters");
    return forecastSpecChange(world.view(), shard, spec).lines.join("; ");
  };
  assert.match(preview("b"), /^1 of 1 member of role nonVoting leaves; .* for example on h4$/);
  assert.match(preview("c"), /for example on h5$/);
  assert.equal(preview("d"), "no member is added or removed");
  assert.match(preview("e"), /cannot be placed yet: .*without zone=e/);
});

test("each rule that matches no host gets a warning", () => {
  const hosts = [...zoned("ab").state.view().hosts.values()];
  const matched = ["vary=zone", "leader=zone=a", "member=3", "cover=zone=b", "replica:r=1;zone", "balance=off"];
  assert.deepEqual(unmatchedRuleWarnings(matched, hosts), []);
  const unmatched = ["vary=zoen", "leader=zone=x", "member=3;zone=a;gpu", "cover=rack", "replica:r=1;zone=c"];
  const named = unmatchedRuleWarnings(unmatched, hosts).map((line) => /the rule (\S+) matches no host/.exec(line)?.[1]);
  assert.deepEqual(named, unmatched);
});

test("a shard that violates a rule says what its move waits for", () => {
  const labels = (i: number): Record<string, string> => (i === 1 ? { pool: "big" } : {});
  const world = World.ready(2, [{ voters: 1, placement: ["member=1;pool=big"] }], labels, {
    ...CONFIG,
    calmMs: 90_000,
  });
  const waits = (): string => describeWaitReasons(world.step().shards[0]?.waits ?? []);
  world.host(1).labels = {};
  world.run(1_000);
  assert.match(waits(), /rule violated: .*healthy for 90 s, which takes \d+ s more$/);
  world.run(90_000);
  assert.match(waits(), /balancing waits for a host that fits the rules better/);
  const spec = specOf({ voters: 1, placement: ["member=1;pool=big", "balance=off"] });
  world.commit({ kind: "updateSpec", shardId: 1, spec, atMs: 0 });
  assert.match(waits(), /because it has the rule balance=off/);
});

test("the forecast of a rename, which is also the text of its event, has both names", () => {
  const world = World.ready(3, [{ name: "acme" }]);
  const shard = world.view().db.shards.get(1) ?? assert.fail();
  const { lines } = forecastSpecChange(world.view(), shard, { ...shard.spec, name: "retired" });
  assert.deepEqual(lines, ['renamed from "acme" to "retired"']);
});
