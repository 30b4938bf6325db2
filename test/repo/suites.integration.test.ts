/** No test is left out by `.ci/run` and test/run/suites.mjs. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import { MUTANTS } from "../mutants/bank.js";
import { codeFiles, ROOT, read } from "./scan.js";

interface Suites {
  planOf(script: string, options?: object): { processes: string[][]; atOnce: number; hasLongVolume: boolean }[];
}

const { planOf }: Suites = await import(pathToFileURL(join(ROOT, "test/run/suites.mjs")).href);

function listOfCi(name: string): string[] {
  return new RegExp(`^${name}=\\((.*)\\)$`, "m").exec(read(".ci/run"))?.[1]?.split(" ") ?? [];
}

function groupsOf(suites: readonly string[], options = {}) {
  return suites.flatMap((suite) => planOf(suite === "unit" ? "test" : `test:${suite}`, options));
}

function filesOf(groups: ReturnType<Suites["planOf"]>): string[] {
  return groups.flatMap(({ processes }) => processes.flat());
}

const tests = codeFiles().filter((path) => /\.test\.\w+$/.test(path));
const gate = filesOf(groupsOf(listOfCi("GATE")));
const parts = groupsOf(listOfCi("PARTS"));
const manual = filesOf(groupsOf(["long"], { manual: true }));

function without(paths: readonly string[], others: readonly string[]): string[] {
  return paths.filter((path) => !others.includes(path));
}

test("every test file belongs to exactly one suite of the full run, or is manual", () => {
  assert.deepEqual([...filesOf(parts), ...manual].sort(), tests.sort());
});

test("npm run check runs the files of the gate", () => {
  assert.deepEqual(filesOf(planOf("check")), gate);
});

test("npm test has tests of every layer of the main job, and needs no tool besides Node", () => {
  const unit = filesOf(planOf("test"));
  const layers = [
    ...["raft", "logdb", "rsm", "engine", "transport", "api", "grpc", "agent", "objects"].map((at) => `nodehost/${at}`),
    ...["master/db", "master/detect", "master/plan", "master/loop", "shared/client", "shared/bus", "test/e2e"],
  ];
  assert.deepEqual(
    layers.filter((layer) => !unit.some((path) => path.startsWith(`${layer}/`))),
    [],
  );
  assert.deepEqual(
    unit.filter((path) => /skipWithout\w+\(|kit\/certificates\.js/.test(read(path))),
    [],
  );
});

test("clusters of real processes run alone", () => {
  const parallel = filesOf(parts.filter(({ atOnce }) => atOnce > 1));
  assert.deepEqual(
    parallel.filter((path) => /new LocalCluster\(|LoadedCluster\.start\(/.test(read(path))),
    [],
  );
});

test("the gate runs every test that a planted bug names", () => {
  const named = MUTANTS.flatMap((mutant) => mutant.tests ?? []);
  assert.deepEqual(without(named, gate), []);
});

test("the full run gives the long volume and its seeds to every file that asks for them", () => {
  const asking = tests.filter((path) => /\/kit\/(volume|fast-check)\.js"/.test(read(path)));
  const long = filesOf([...parts, ...groupsOf(listOfCi("GATE"), { extended: true })].filter((g) => g.hasLongVolume));
  assert.deepEqual(without(asking, [...long, ...manual]), []);
});
