/** Tests the replacement of dead masters: the decision for every state, and with real masters. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { freePortTriples } from "../../deploy/cli/local/ports.js";
import { MASTER_SERVICE } from "../../shared/wire/index.js";
import { Deployment } from "../../test/kit/deployment.js";
import { newlyFatal } from "../../test/kit/survival.js";
import { eventually } from "../../test/kit/wait.js";
import { mustDelaySparePromotion, nextSpareMasterStep } from "./dead-master-replacer.js";

const DEAD_MS = 60_000;

/**
 * A leading master 1 with these voters and joining members. `silent` are the ids of those that are dead, `fresh` of
 * those that have no entries yet.
 */
function leader(
  voters: readonly string[],
  joining: readonly string[],
  silent: readonly number[],
  fresh: readonly number[] = [],
) {
  const ids = new Map([...voters, ...joining].map((address, i) => [i + 1, address]));
  const part = (from: number, to: number) => new Map([...ids].slice(from, to));
  const membership = {
    ...{ lineage: 0, configChangeIndex: 1, removed: new Set<number>(), witnesses: new Map<number, string>() },
    voters: part(0, voters.length),
    nonVotings: part(voters.length, ids.size),
  };
  const progress = [...ids.keys()].map((replicaId) => {
    return { replicaId, match: fresh.includes(replicaId) ? 0 : 1, silentMs: silent.includes(replicaId) ? DEAD_MS : 0 };
  });
  const base = { shardId: 0, replicaId: 1, app: "", isLeader: true, leaderId: 1, term: 1, role: "voter" } as const;
  const log = { pending: false, incomplete: false, applied: 1, commit: 1, fault: "", stateHash: "", waiting: "" };
  return { ...base, ...log, configChangeIndex: 1, lineage: 0, membership, progress };
}

type Rules = Parameters<typeof nextSpareMasterStep>[1];
const RULES: Rules = { spares: ["s1", "s2"], wanted: 3, deadMs: DEAD_MS };

function stepWith(rules: Partial<Rules> = {}) {
  return (...state: Parameters<typeof leader>): string => {
    const next = nextSpareMasterStep(leader(...state), { ...RULES, ...rules });
    return next === undefined ? "" : `${next.kind} ${next.raftAddress}`;
  };
}

test("a spare is added first, the dead master is removed when it has caught up, and nothing else happens", () => {
  const step = stepWith();
  assert.equal(step(["a", "b", "c"], [], []), "");
  assert.equal(step(["a", "b", "c"], [], [3]), "add s1");
  assert.equal(step(["a", "b", "c"], ["s1"], [3], [4]), "", "the spare catches up");
  assert.equal(step(["a", "b", "c"], ["s1"], [3]), "remove c");
  assert.equal(step(["a", "b"], ["s1"], []), "", "only the promotion is left");
  assert.equal(step(["a", "b", "c", "s1"], [], [3]), "remove c", "an older leader has promoted first");
  assert.equal(step(["a", "b", "s1"], [], []), "");
  assert.equal(step(["a", "b", "s1"], [], [2]), "add s2");
  assert.equal(step(["a", "s1", "s2"], [], [2]), "", "no spare is free");
  assert.equal(step(["a", "b", "c"], [], [1]), "", "the leader itself is alive");
  assert.equal(step(["a", "b"], [], []), "", "an operator has removed one");
  assert.equal(stepWith({ spares: [] })(["a", "b", "c"], [], [3]), "");
  assert.equal(nextSpareMasterStep({ ...leader(["a", "b", "c"], [], [3]), isLeader: false }, RULES), undefined);
});

test("M9: whichever step is due for a spare that has caught up, the masters survive what they survived before", () => {
  for (const voters of [
    ["a", "b", "c"],
    ["a", "b", "c", "d"],
    ["a", "b", "c", "d", "e"],
  ]) {
    const info = leader(voters, ["s1"], [3]);
    const isRemoved = nextSpareMasterStep(info, { ...RULES, wanted: voters.length })?.kind === "remove";
    assert.equal(mustDelaySparePromotion(info), isRemoved, "exactly one of the two steps is due");
    const next = new Map(info.membership.voters);
    if (isRemoved) next.delete(3);
    else next.set(voters.length + 1, "s1");
    assert.equal(newlyFatal(info.membership, { ...info.membership, voters: next }, [3]), undefined, `${voters}`);
  }
});

test("a spare that runs is preferred, and one that does not answer is given up for another", () => {
  const abc = ["a", "b", "c"];
  assert.equal(stepWith({ running: ["s2"] })(abc, [], [3]), "add s2");
  assert.equal(stepWith({ tried: ["s1"] })(abc, [], [3]), "add s2", "s1 was removed as dead");
  const step = stepWith({ tried: ["s1"] });
  assert.equal(step(abc, ["s1"], [3, 4]), "add s2");
  assert.equal(step(abc, ["s1", "s2"], [3, 4], [5]), "remove s1");
  assert.equal(step(["a", "b"], ["s1"], [3]), "add s2", "it died between the removal and its promotion");
  assert.equal(step(abc, ["s1"], [4]), "remove s1", "the dead master is back");
  assert.equal(stepWith()(abc, ["s1"], [4]), "", "an operator has added it");
  assert.equal(stepWith()(abc, ["x"], [3, 4]), "add s1", "a master that an operator never started blocks nothing");
  assert.equal(stepWith({ tried: ["s1", "s2"] })(abc, ["s2"], [3, 4]), "", "all are off: it waits");
  assert.equal(stepWith({ tried: ["s1", "s2"], running: ["s1"] })(abc, ["s2"], [3, 4]), "add s1");
});

test("the spare that runs replaces a dead master, and votes only after the removal", async (t) => {
  const d = await Deployment.make(t);
  const [off = "", spare = ""] = (await freePortTriples(2)).map((port) => `127.0.0.1:${port}`);
  d.spares = [off, spare];
  await Promise.all([1, 2, 3].map((id) => d.openMaster(id)));
  const leaderId = await d.leaderId();
  const dead = [1, 2, 3].find((id) => id !== leaderId) ?? 0;
  const rolesAt = async (): Promise<Map<string, string>> => {
    const { masters } = await d.status();
    return new Map(masters.map((m) => [m.raftAddress ?? "", m.role ?? ""]));
  };
  await eventually("the deployment is initialised", async () => {
    return (await d.status()).mode === "running";
  });
  const asked = () => d.call(MASTER_SERVICE.status, { spareAddress: spare });
  assert.deepEqual(
    (await asked()).spares.map(({ state }) => state),
    ["silent", "ready"],
  );
  await d.closeMaster(dead);
  await eventually("the spare is added", async () => (await asked()).spares[1]?.state === "joining");
  assert.match((await asked()).replacement, new RegExp(`is silent for .*waiting for the master at ${spare}`));
  await d.openMasterAt("spare", spare);
  const address = d.members[dead - 1]?.raftAddress ?? "";
  const roles = await eventually("it has taken the place", async () => {
    const roles = await rolesAt();
    return roles.get(spare) === "voter" ? roles : undefined;
  });
  assert.deepEqual([roles.size, roles.has(address)], [3, false]);
  const { events } = await d.call(MASTER_SERVICE.listEvents, {});
  assert.ok(events.some(({ kind, text }) => kind === "masters.added" && /is silent for/.test(text ?? "")));
});
