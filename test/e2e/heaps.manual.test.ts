/** The repair of heaps.long.test.ts, for kv. */
import { test } from "node:test";
import { loseHostOfFullDeployment } from "./kit-heaps.js";

test("a repair of kv waits for free heap, and finishes when a host joins", (t) => loseHostOfFullDeployment(t, "kv"));
