/** The credentials of clients. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Access } from "./access.js";

test("the Access of another copy of the package is used as it is, not read as empty options", async () => {
  const copy: { Access: typeof Access } = await import(new URL("./access.js?copy", import.meta.url).href);
  const access = new copy.Access({});
  assert.equal(Access.of(access), access);
  assert.ok(Access.of({}) instanceof Access);
});
