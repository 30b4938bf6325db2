/** Compares the source map of random code with the places of its words. */
import assert from "node:assert/strict";
import { SourceMap } from "node:module";
import { test } from "node:test";
import { transformSync } from "esbuild";
import { fc } from "../../../test/kit/fast-check.js";
import { inlineEsbuildNameHelper } from "./inline-names.js";

test("every word keeps its place in the source, wherever the calls of the helper are", async () => {
  const parameters = fc.array(fc.tuple(fc.boolean(), fc.nat(600)), { maxLength: 6 });
  const property = fc.property(fc.array(parameters, { minLength: 1, maxLength: 4 }), (functions) => {
    const lines = functions.map((given, line) => {
      const list = given.map(
        ([isNamed, gap], i) => `p${i}${"x".repeat(gap)} = ${isNamed ? "() => " : ""}word${line}_${i}`,
      );
      return `export const f${line} = (${list.join(", ")}) => word${line}_end;`;
    });
    const compiled = transformSync(lines.join("\n"), { keepNames: true, sourcemap: true });
    const payload = JSON.parse(compiled.map);
    const { code, mappings } = inlineEsbuildNameHelper({ code: compiled.code, mappings: payload.mappings });
    assert.doesNotMatch(code, /__name\(/);
    const map = new SourceMap({ ...payload, mappings });
    for (const [line, text] of code.split("\n").entries()) {
      for (const { 0: word, index } of text.matchAll(/word\w+/g)) {
        const { originalLine, originalColumn, generatedColumn } = Object(map.findEntry(line, index));
        assert.deepEqual([generatedColumn, originalColumn], [index, lines[originalLine]?.indexOf(word)]);
      }
    }
  });
  await fc.assert(property, { seed: 1, numRuns: 100 });
});
