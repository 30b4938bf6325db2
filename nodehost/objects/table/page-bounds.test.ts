import assert from "node:assert/strict";
import { test } from "node:test";
import { seededRandom } from "../../testkit/seeded-random.js";
import { PageBounds } from "./page-bounds.js";

const PREFIX = "customer-2027-";

test("it finds the same bound as a scan, also for names that share less or far more than the common prefix", () => {
  const [random, bounds, model] = [seededRandom(1), new PageBounds(), [""]];
  const nameWith = (prefixLength: number): string =>
    PREFIX.slice(0, prefixLength) + Array.from({ length: random.int(10) }, () => "\x04a\xff"[random.int(3)]).join("");
  const scan = (name: string): number => model.findLastIndex((bound) => bound <= name);
  bounds.insert(0, "");
  for (let shared = PREFIX.length; shared >= 0; shared--) {
    for (let step = 0; step < 100; step++) {
      const name = nameWith(shared);
      const at = scan(name) + 1;
      if (model[at - 1] !== name) {
        bounds.insert(at, name);
        model.splice(at, 0, name);
      } else if (at > 1) {
        bounds.delete(at - 1);
        model.splice(at - 1, 1);
      }
      for (const wanted of [name, nameWith(PREFIX.length), nameWith(random.int(PREFIX.length))])
        assert.equal(bounds.find(wanted), scan(wanted), JSON.stringify(wanted));
    }
  }
});
