/** No file imports itself through others, not even for a type: every file can be read after those that it imports. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { codeFiles, importsOf, read } from "./scan.js";

type Graph = ReadonlyMap<string, readonly string[]>;

/** Groups of files that import each other, directly or through others (Tarjan's strongly connected components). */
function circlesOf(imports: Graph): string[][] {
  const circles: string[][] = [];
  const order = new Map<string, number>();
  const open: string[] = [];
  /** Returns Tarjan's low-link: the lowest visit order among the files on the stack that `path` reaches. */
  const visit = (path: string): number => {
    const own = order.size;
    order.set(path, own);
    open.push(path);
    let lowest = own;
    for (const next of imports.get(path) ?? []) {
      const known = order.get(next);
      if (known === undefined) lowest = Math.min(lowest, visit(next));
      else if (open.includes(next)) lowest = Math.min(lowest, known);
    }
    if (lowest < own) return lowest;
    const group = open.splice(open.indexOf(path));
    if (group.length > 1 || imports.get(path)?.includes(path) === true) circles.push(group.sort());
    return lowest;
  };
  for (const path of imports.keys()) if (!order.has(path)) visit(path);
  return circles;
}

test("circles are found, also through other files and within a file", () => {
  const imports: Graph = new Map([
    ["top", ["a", "alone"]],
    ["a", ["b"]],
    ["b", ["c", "alone"]],
    ["c", ["a"]],
    ["alone", ["package"]],
    ["self", ["self", "top"]],
  ]);
  assert.deepEqual(circlesOf(imports), [["a", "b", "c"], ["self"]]);
});

test("no files import each other in a circle", () => {
  const imports = new Map(codeFiles().map((path) => [path, importsOf(path, read(path)).map(({ target }) => target)]));
  const circles = circlesOf(imports).map((files) => files.join(", "));
  assert.equal(circles.length, 0, `these files import each other:\n${circles.join("\n")}`);
});
