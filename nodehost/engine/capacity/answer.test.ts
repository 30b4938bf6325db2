/** test/sim/hosts/refusals.long.test.ts tries the combinations of shortages on a host. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { CAPACITY_SHORTAGE_POLICIES } from "./answer.js";

test("the shortages have the documented rows, in the documented order", () => {
  const page = readFileSync("docs/internals/architecture.md", "utf8");
  const [table = ""] = page.slice(page.indexOf("| shortage | cause |")).split("\n\n");
  const rows = table
    .split("\n")
    .slice(2)
    .map((line) => {
      const [name = "", cause, objects, others, handover, takes] = line.split(/ ?\| ?/).slice(1);
      return [name.split("`")[1], { cause, objects, others, handover, takesEntries: takes === "yes" }];
    });
  assert.deepEqual(Object.entries(CAPACITY_SHORTAGE_POLICIES), rows);
});
