/** Checks that the planted bugs fit the sources: each one matches exactly one place and changes it. */
import assert from "node:assert/strict";
import { existsSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { AssertionError } from "../../shared/assert.js";
import { MUTANTS } from "./bank.js";
import { findTrees, mutate } from "./build.js";
import { byAssertion, type Catch, Layers } from "./layers.js";
import type { Mutant } from "./mutant.js";
import { type Hunt, summaryOf } from "./table.js";

const stub: Mutant = { id: "x", file: "x.ts", find: "a", replace: "b", invariant: "what (R1)" };

function repositoryRoot(): string {
  let folder = import.meta.dirname;
  while (!existsSync(join(folder, "package.json"))) folder = dirname(folder);
  return folder;
}

test("every mutant matches exactly once and changes its file", () => {
  const root = repositoryRoot();
  const stale = MUTANTS.filter(({ file, find, replace }) => {
    return find === replace || readFileSync(join(root, file), "utf8").split(find).length !== 2;
  });
  assert.deepEqual(
    stale.map(({ id, file }) => `${id} in ${file}`),
    [],
  );
});

test("ids are unique", () => {
  assert.equal(new Set(MUTANTS.map((m) => m.id)).size, MUTANTS.length);
});

test("a mutant whose text is missing or duplicated is refused", () => {
  assert.throws(() => mutate(stub, "c"), /matches 0 times/);
  assert.throws(() => mutate(stub, "aa"), /matches 2 times/);
  assert.equal(mutate(stub, "cac"), "cbc");
});

test("every mutant is within reach of a layer that can catch it, and names tests that exist", () => {
  const root = repositoryRoot();
  const compiled = join(import.meta.dirname, "../..");
  const layers = new Layers({ root, compiled, target: "" }, { seeds: 0, steps: 0 });
  for (const mutant of MUTANTS) {
    assert.notDeepEqual(layers.of(mutant), [], `${mutant.id}: no simulation runs ${mutant.file}, name tests`);
    if (mutant.unseen !== undefined) assert.ok((mutant.tests ?? []).length > 0, mutant.id);
    for (const path of mutant.tests ?? []) assert.ok(existsSync(join(root, path)), `${mutant.id}: ${path}`);
  }
  const of = (file: string): readonly string[] => layers.of({ ...stub, file });
  assert.deepEqual(of("nodehost/raft/raft.ts"), ["simulation"]);
  assert.ok(of("nodehost/engine/turn.ts").includes("hosts"));
  assert.deepEqual(of("master/plan/plan.ts"), []);
});

test("a bug that names an assertion counts as caught only by that assertion", () => {
  const mutant = { ...stub, assertion: "a rule" };
  assert.equal(byAssertion(mutant, `fenced: ${new AssertionError("a rule").message}`), "its assertion");
  for (const failure of ["R4: a rule", new AssertionError("another rule").message])
    assert.throws(() => byAssertion(mutant, failure), /does not stop it/);
});

test("a timeout on a slow machine does not count as a caught bug", async () => {
  const trees = findTrees();
  const layers = new Layers(trees, { seeds: 1, steps: 5_000, stallMs: 1 });
  for (const mutant of [
    { ...stub, file: "nodehost/raft/raft.ts" },
    { ...stub, system: true },
  ]) {
    await assert.rejects(layers.hunt(mutant, trees.compiled), /^Error: seed 1 of \w+ stalls, but is slow/);
  }
});

test("the summary fails if simulation catches too few mutants", () => {
  const hunts = Array.from({ length: 20 }, (_, i): Hunt => {
    const caught: Catch =
      i === 0 ? { layer: "tests", by: "x.test.ts: a", seed: 0 } : { layer: "simulation", by: "R1", seed: 3 };
    return { mutant: stub, caught, reachable: true, seconds: 1 };
  });
  assert.deepEqual(summaryOf(hunts).enough, true);
  assert.equal(summaryOf(hunts.slice(0, 10)).enough, false);
  const missed: Hunt = { mutant: stub, caught: undefined, reachable: false, seconds: 1 };
  assert.deepEqual(summaryOf([...hunts, missed]).missed, ["x"]);
  assert.match(summaryOf(hunts).text, /^19 by simulation .*, 1 by unit\/golden, 0 missed/);
});
