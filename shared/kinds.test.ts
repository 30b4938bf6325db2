/** Bytes and errors of another realm. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { runInNewContext } from "node:vm";
import { errorText, isDiskFull } from "./errors.js";
import { isBytes, isError } from "./kinds.js";

test("bytes and errors are recognised in every realm", () => {
  const [bytes, others, error] = runInNewContext(`[new Uint8Array(1), [new Int8Array(1), [1], { message: "" }, null],
    Object.assign(new Error("full"), { code: "ENOSPC" })]`);
  assert.ok(isBytes(bytes) && isError(error) && isDiskFull(error));
  assert.equal(errorText(error), "full");
  for (const other of others) assert.ok(!isBytes(other) && !isError(other));
});
