/**
 * R33: a core that is packed into a row keeps its state. Every quiescent core is packed after each of its outputs, so
 * all other invariants also check cores that were unpacked.
 */

import { isDeepStrictEqual } from "node:util";
import { Raft } from "../../../../nodehost/raft/index.js";
import { fingerprint } from "../../../kit/raft/invariants.js";
import { type Invariant, Violation } from "../model.js";

export function packingKeepsState(): Invariant {
  return {
    id: "R33",
    text: "a packed core has the state that it had before",
    afterOutput({ core, id }) {
      if (!(core instanceof Raft) || !core.quiesced || core.packed) return;
      const before = viewOf(core);
      if (!core.pack()) return;
      const after = viewOf(core);
      for (const [name, value] of Object.entries(before)) {
        if (isDeepStrictEqual(value, after[name])) continue;
        throw new Violation("R33", `packing changed the ${name} of node ${id}`);
      }
    },
  };
}

function viewOf(core: Raft): Record<string, unknown> {
  const { leaderContactMs, leaseUntilMs, promisedUntilMs, deadlineMs, hasOutput } = core;
  return {
    state: fingerprint(core),
    status: core.status(),
    counters: { ...core.counters },
    times: [leaderContactMs, leaseUntilMs, promisedUntilMs, deadlineMs],
    output: hasOutput,
  };
}
