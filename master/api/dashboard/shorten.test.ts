import assert from "node:assert/strict";
import { test } from "node:test";
import { shorten } from "./shorten.js";

test("a text is cut between clauses, or else between words, and the cut is marked", () => {
  const text = "quorum lost; the data is safe unless the host is wiped";
  assert.equal(shorten(text, text.length), text);
  assert.equal(shorten(text, 31), "quorum lost; …");
  assert.equal(shorten(text, 10), "quorum …");
  assert.equal(shorten("x".repeat(20), 10), "xxxxxxxx …");
});
