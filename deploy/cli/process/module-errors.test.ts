import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { tempDir } from "../../../test/kit/temp.js";
import { formatMainAppArgument } from "../../server/names.js";
import { loadApps } from "./apps.js";
import { combineErrorHandlers } from "./module-errors.js";

test("the onError of a module gets the errors of its own types, and those that name no type", async () => {
  const directory = await tempDir();
  const objects = JSON.stringify(new URL("../../../nodehost/objects.js", import.meta.url).href);
  const moduleOf = (type: string): string => {
    const path = join(directory, `${type}.mjs`);
    const text = `import { defineObject } from ${objects};
      export const Type = defineObject("${type}", { initial: () => ({}), commands: { go() {} } });
      export const onError = (seen) => seen.push("${type}");`;
    writeFileSync(path, text);
    return path;
  };
  const onError = combineErrorHandlers(await loadApps([formatMainAppArgument(moduleOf("a")), moduleOf("b"), "kv"]));
  const seen: string[] = [];
  await onError?.(seen, { kind: "call", type: "b" });
  await onError?.(seen, { kind: "stray" });
  assert.deepEqual(seen, ["b", "a", "b"]);
});
