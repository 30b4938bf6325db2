/** Short runs with high network latency. distance.manual.test.ts has long ones, with default settings. */
import { describe, test } from "node:test";
import { DISTANCE_TEST, farThird, lossyRegions } from "./distance.js";

/**
 * With longer ticks, a process that waits for a core causes no election. Two shards leave the masters nothing to balance,
 * so the runs need not wait for that.
 */
const SHORT = { settings: "downAfter: 10s\nrttMs: 200\n", shards: 2, settleMs: 1_000, watchMs: 4_000 };

// Both mostly wait.
describe("machines with high network latency", { concurrency: true }, () => {
  test("machines 80 ms apart with 1 % loss keep their leaders, and repair a lost machine", DISTANCE_TEST, (t) =>
    lossyRegions(t, SHORT),
  );

  test(
    "leaders that a placement rule keeps on a near pair stay there, and do not wait for a far machine",
    DISTANCE_TEST,
    (t) => farThird(t, SHORT),
  );
});
