/** Planted bugs in client sessions. */
import type { Mutant } from "./mutant.js";

const SESSIONS = "nodehost/rsm/sessions.ts";

export const SESSION_MUTANTS: readonly Mutant[] = [
  {
    id: "session-repeat-applied",
    file: SESSIONS,
    find: "if (!session.results.has(seriesId)) return APPLY;",
    replace: "if (session.clientId !== undefined) return APPLY;",
    invariant: "a retried proposal applies again (R15)",
    quick: true,
  },
  {
    id: "session-results-not-saved",
    file: SESSIONS,
    find: "u32(results.size);\n      for (const [series, result] of results) writeResult(",
    replace: "u32(0);\n      for (const [series, result] of [...results].slice(0, 0)) writeResult(",
    invariant: "a snapshot loses the stored results, so that a retry after a restore applies again (R15, P36)",
    quick: true,
  },
  {
    id: "session-order-not-saved",
    file: SESSIONS,
    find: "{ clientId, registeredAt, respondedTo, results } of this.#sessions.values()) {",
    replace:
      "{ clientId, registeredAt, respondedTo, results } of [...this.#sessions.values()].sort((a, b) => " +
      "(a.clientId < b.clientId ? -1 : 1))) {",
    invariant: "a snapshot loses the order of use, so that replicas evict different sessions (R15, P37)",
    quick: false,
  },
  {
    id: "session-newest-evicted",
    file: SESSIONS,
    find: "for (const session of this.#sessions.values()) {\n      if (this",
    replace: "for (const session of [...this.#sessions.values()].reverse()) {\n      if (this",
    invariant: "the most recently used session is evicted (R15, P37)",
    quick: false,
  },
  {
    id: "session-use-not-noted",
    file: SESSIONS,
    find: "    this.#touch(session);\n    this.#respond(session, respondedTo);\n",
    replace: "    this.#respond(session, respondedTo);\n",
    invariant: "sessions are evicted by age, however often they are used (R15)",
    quick: false,
  },
  {
    id: "session-forgets-unseen-answer",
    file: SESSIONS,
    find: "if (known > series) continue;",
    replace: "if (known > series + 1) continue;",
    invariant: "the result after the last confirmed one is removed, so that its retry applies again (R15)",
    quick: false,
  },
  {
    id: "session-keeps-seen-answer",
    file: SESSIONS,
    find: "if (known > series) continue;",
    replace: "if (known >= series) continue;",
    invariant: "confirmed results are never removed (R15)",
    quick: false,
  },
  {
    id: "session-answered-series-applied",
    file: SESSIONS,
    find: 'if (seriesId <= session.respondedTo) return refused("DL_ERR_SESSION_STALE");',
    replace: "",
    invariant: "a late copy of a completed proposal applies again (R15)",
    quick: false,
  },
  {
    id: "session-register-again-resets",
    file: SESSIONS,
    find: "    let session = this.#sessions.get(clientId);\n    if (session === undefined) {",
    replace: "    let session;\n    if (session === undefined) {",
    invariant: "a repeated registration resets the session (R15)",
    quick: false,
  },
  {
    id: "session-late-register-reopens",
    file: SESSIONS,
    find: "respondedTo: index, results",
    replace: "respondedTo: 0, results",
    invariant: "a registration delivered after the eviction lets old series apply again (R15)",
    quick: false,
  },
  {
    id: "session-expires-in-use",
    file: SESSIONS,
    find: "session.usedIn = this.#period;",
    replace: "",
    invariant: "a session expires although its client keeps using it",
    quick: false,
    tests: ["nodehost/api/session-expiry.test.ts"],
    unseen: "simulated hosts have no session timeout",
  },
  {
    id: "session-ages-without-leader",
    file: "nodehost/api/session-expiry.ts",
    find: "if (leaderId === 0 || isBehind) continue;",
    replace: "if (isBehind) continue;",
    invariant: "a session expires during an outage, in which its client could not use it",
    quick: false,
    tests: ["nodehost/api/session-expiry.test.ts"],
    unseen: "simulated hosts have no session timeout",
  },
];
