/** Planted bugs that give a caller what `authorize` refuses. */
import type { Mutant } from "./mutant.js";

const ON_HOSTS = {
  unseen: "no simulated type has rights in its state",
  tests: ["nodehost/objects/calls/authorizer.test.ts"],
};
const WITH_PAGES = {
  unseen: "no simulation has pages",
  tests: ["shared/client/web/gateway/rights.integration.test.ts"],
};

export const RIGHTS: readonly Mutant[] = [
  {
    id: "stranger-runs-command",
    file: "nodehost/objects/calls/call-dispatcher.ts",
    find: "if (admission.allows(admitted, subject))",
    replace: "if (admission.allows(admitted, subject) || true)",
    invariant: "a command runs although the state refuses its caller",
    ...ON_HOSTS,
  },
  {
    id: "stranger-gets-answer",
    file: "nodehost/objects/calls/reads.ts",
    find: "if (!isDecided) admission.demand(",
    replace: "if (false) admission.demand(",
    invariant: "a query or watch answers although the state refuses its caller",
    ...ON_HOSTS,
  },
  {
    id: "verdict-without-state-counts",
    file: "nodehost/objects/calls/authorizer.ts",
    find: "this.#probes !== probes",
    replace: "this.#probes !== probes && verdict !== true",
    invariant: "an authorize that catches the error of the probe allows a stranger",
    ...ON_HOSTS,
  },
  {
    id: "removed-reader-stays-in-feed",
    file: "shared/client/web/gateway/feeds.ts",
    find: "new Set(refused)",
    replace: "new Set()",
    invariant: "a removed member gets the rows of a shared stream",
    ...WITH_PAGES,
  },
];
