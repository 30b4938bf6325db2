/** Tests `objectExistsByListingKeys` against a sorted list, with the keys whose neighbours are hard to name. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { objectExistsByListingKeys } from "./exists.js";

const CHARACTERS = ["", "\0", "a", "b", "\ud7ff", "\u{10000}", "\u{10400}", "\u{10ffff}", "\ue000", "\uffff"];
const KEYS = [
  ...new Set(CHARACTERS.flatMap((a) => CHARACTERS.flatMap((b) => CHARACTERS.map((c) => a + b + c)))),
].sort();

test("a key is found if and only if it is listed", async () => {
  for (const stored of [[], KEYS, KEYS.filter((_, at) => at % 2 === 0), KEYS.filter((_, at) => at % 7 === 1)]) {
    for (const key of KEYS) {
      let reads = 0;
      const found = await objectExistsByListingKeys(key, async ({ after, limit }) => {
        assert.ok(after?.isWellFormed() ?? true, "gRPC would change the text");
        reads += 1;
        return stored.filter((other) => after === undefined || other > after).slice(0, limit);
      });
      assert.equal(found, stored.includes(key), JSON.stringify(key));
      assert.ok(reads <= 2, `${reads} reads for ${JSON.stringify(key)}`);
    }
  }
});
