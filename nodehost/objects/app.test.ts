import assert from "node:assert/strict";
import { test } from "node:test";
import { objectApp } from "./app.js";

test("objectApp warns of a misspelt option", (t) => {
  const { mock } = t.mock.method(process, "emitWarning", () => {});
  const options = { storage: "disk", cachebytes: 1 } as const;
  objectApp("shop", [], options);
  assert.deepEqual(
    mock.calls.map((call) => call.arguments[0]),
    ['objectApp ignores "cachebytes", which is not an option; did you mean cacheBytes?'],
  );
});
