/** Seeds of the whole system; see seeds-1.integration.test.ts. */
import { test } from "node:test";
import { FIRST_SEED } from "../../kit/volume.js";
import { runSystemSeeds } from "./seed-tests.js";

const FIRST = FIRST_SEED + 75;

test(`M1–M9 and V1–V7 hold in the whole system, from seed ${FIRST}`, async () => {
  await runSystemSeeds(FIRST, 15);
});
