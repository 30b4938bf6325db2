/**
 * M1: no command of a master leaves fewer live, caught-up members than a quorum of the resulting membership. Checked
 * when the command is sent, against the real state of the shard, except for events of the last `blindMs`.
 */

import { isTextbookQuorum } from "../../../kit/majority.js";
import { textOfRequest } from "../tap.js";
import { applied } from "./change.js";
import type { Invariant, Sight } from "./invariant.js";

export function m1({ system, ledger, blindMs, fail }: Sight): Invariant {
  return {
    onRequest: ({ request }) => {
      const { shardId, action, fence } = request;
      // Delayed reports can make a dead host look alive for longer than `blindMs`. Its next start refuses the request.
      if (system.host(fence.hostId) === undefined) return;
      const now = ledger.newest(shardId);
      if (now === undefined) return;
      const next = applied(now, action);
      if (next === undefined) return;
      const live = ledger.liveOf(shardId, next, blindMs);
      if (!isTextbookQuorum(next, (id) => live.includes(id)))
        fail(`M1: ${textOfRequest(request)} leaves ${live.length} live members`);
    },
  };
}
