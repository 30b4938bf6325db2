/** Seeds of the whole system; see smoke-1.test.ts. */
import { test } from "node:test";
import { smoke } from "./smoke.js";

test("M1–M9, V1–V7: seeds from 51 on of the whole system", async () => {
  await smoke(51, 15);
});
