/** The random programs of the differential test find each known fault of release 0.2, so they would find it again. */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { test } from "node:test";
import { Differential } from "../kit/drafts/differential.js";
import { HANG_MS } from "../kit/wait.js";
import { oldSubject } from "./old-subject.js";

/** The number of programs that draft-programs.test.ts runs at least. */
const PROGRAMS = 3_000;
const HUGE = "not run, because it would end this process";

/** Each fault, with the words in which the differential test reports it. */
const FAULTS = {
  "an object that replaces undefined is dropped": /differs: state\S* is undefined, expected (Object|Array)\(/,
  "a key that is deleted and set again keeps its place": /differs: state\S* has its keys in the order/,
  "a dictionary gets a prototype": /differs: state\S* is Object\(.*, expected Dictionary\(/,
  "a change after remove() is dropped": /accepted although it changes the state after remove/,
  "an alarm after remove() is dropped": /accepted although it sets the alarm after remove/,
  "a property of an array is ignored": /accepted although it leaves .*Array\([^()]*length \d+,<extra>/,
  "an assignment to context.state is ignored": /accepted although it replaces context\.state/,
  "a frozen part of the initial state throws": /without a reason: .*TypeError: '\w+' on proxy/,
  "console.log prints the state before the command": /saw differs: seen\S* is "printed /,
};

const differential = new Differential(await oldSubject(), () => assert.fail(HUGE));
const findings = new Map<number, string>();
for (let seed = 0; seed < PROGRAMS; seed++) {
  try {
    differential.check(seed);
  } catch (error) {
    findings.set(seed, String(error));
  }
}

for (const [fault, words] of Object.entries(FAULTS)) {
  test(`the differential test finds that ${fault}`, (t) => {
    const found = [...findings.values()].filter((finding) => words.test(finding));
    assert.notEqual(found.length, 0);
    t.diagnostic(`${found.length} of ${PROGRAMS} programs, such as ${found[0]?.slice(0, 200)}`);
  });
}

test("the differential test finds that a large index exhausts the heap", () => {
  const seeds = [...findings].filter(([, finding]) => finding.includes(HUGE)).map(([seed]) => seed);
  const script = `
    import { Differential } from ${JSON.stringify(new URL("../kit/drafts/differential.js", import.meta.url))};
    import { oldSubject } from ${JSON.stringify(new URL("./old-subject.js", import.meta.url))};
    const differential = new Differential(await oldSubject());
    for (const seed of [${seeds}]) try { differential.check(seed); } catch {}`;
  const node = [process.execPath, "--max-old-space-size=64", "--input-type=module", "--eval", script];
  const { stderr } = spawnSync("sh", ["-c", 'ulimit -c 0; exec "$@"', "sh", ...node], { timeout: HANG_MS });
  assert.match(String(stderr), /heap out of memory/);
});
