/** The process of one build in one row of the regression benchmark. */
import assert from "node:assert/strict";
import { serveParent } from "../workload/child.js";
import type { Turn } from "./figures.js";
import { REGRESSION_ROWS } from "./rows.js";

export type Request = { readonly type: "setUp"; readonly id: string } | { readonly type: "turn" };

let turn: Turn | undefined;

serveParent<Request>(async (request, site) => {
  if (request.type === "turn") return turn?.() ?? assert.fail("no workload is set up");
  turn = await REGRESSION_ROWS.find(({ id }) => id === request.id)?.setUp(site);
  return {};
});
