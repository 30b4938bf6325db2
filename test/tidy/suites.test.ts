/** No test is left out by the lists of `.ci/run` and of test/run/suites.mjs. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import { MUTANTS } from "../mutants/bank.js";
import { codeFiles, ROOT, read } from "./scan.js";

interface Suites {
  planOf(verb: string, words: readonly string[]): { files: string[]; processes: string[][]; hasLongVolume: boolean }[];
}

const { planOf }: Suites = await import(pathToFileURL(join(ROOT, "test/run/suites.mjs")).href);

function listOfCi(name: string): string[] {
  return new RegExp(`^${name}=\\((.*)\\)$`, "m").exec(read(".ci/run"))?.[1]?.split(" ") ?? [];
}

const tests = codeFiles().filter((path) => /\.test\.\w+$/.test(path));
const gate = listOfCi("GATE").flatMap((verb) => planOf(verb, []).flatMap(({ processes }) => processes.flat()));
const parts = listOfCi("PARTS").flatMap((part) => planOf(`test:${part}`, []));
const manual = planOf("test:manual", []).flatMap(({ files }) => files);

function without(paths: readonly string[], others: readonly string[]): string[] {
  return paths.filter((path) => !others.includes(path));
}

test("every test file belongs to the gate, to a part of the full run, or to test:manual", () => {
  assert.deepEqual([...new Set([...gate, ...parts.flatMap(({ files }) => files), ...manual])].sort(), tests.sort());
});

test("the gate runs each of its files once", () => {
  assert.deepEqual(gate, [...new Set(gate)]);
});

test("the gate runs every test that a planted bug names", () => {
  const named = MUTANTS.flatMap((mutant) => mutant.tests ?? []);
  assert.deepEqual(without(named, gate), []);
});

test("the full run gives the long volume and its seeds to every file that asks for them", () => {
  const asking = tests.filter((path) => /\/kit\/(volume|fast-check)\.js"/.test(read(path)));
  const long = parts.filter(({ hasLongVolume }) => hasLongVolume).flatMap(({ files }) => files);
  assert.deepEqual(without(asking, [...long, ...manual]), []);
});
