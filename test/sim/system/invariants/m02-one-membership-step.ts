/**
 * M2: one membership step at a time. Every change that takes effect concerns a single member, and a master requested it
 * with the index of the membership before it. A request for another membership has no effect. In a joint configuration,
 * no master asks for a change of voters or witnesses other than the removal of one of the pair.
 */
import { isDeepStrictEqual } from "node:util";
import type { HostAction } from "../../../../shared/types/host-request.js";
import type { ShardId } from "../../../../shared/types/ids.js";
import { type Membership, roleOf } from "../../../../shared/types/membership.js";
import { textOf } from "../ledger.js";
import { textOfRequest } from "../tap.js";
import { applied } from "./change.js";
import type { Invariant, Sight } from "./invariant.js";

export function m2({ ledger, fail }: Sight): Invariant {
  const asked = new Map<ShardId, HostAction[]>();
  return {
    onRequest: ({ request }) => {
      const { shardId, action } = request;
      if (!("configChangeIndex" in action)) return;
      const actions = asked.get(shardId) ?? [];
      asked.set(shardId, actions);
      if (!actions.some((other) => isDeepStrictEqual(other, action))) actions.push(action);
      const now = ledger.newest(shardId);
      const next = now?.joint && applied(now, action);
      if (now === undefined || next?.joint === undefined) return;
      if (next.voters.size + next.witnesses.size !== now.voters.size + now.witnesses.size)
        fail(`M2: ${textOfRequest(request)} is a third change in ${textOf(now)}`);
    },
    onMembership: ({ shardId, before, now }) => {
      if (before === undefined) return;
      const changed = idsOf(before, now).filter((id) => roleOf(before, id) !== roleOf(now, id));
      if (changed.length !== 1) {
        fail(`M2: shard ${shardId} went from ${textOf(before)} to ${textOf(now)}`);
        return;
      }
      const made = (asked.get(shardId) ?? []).some((action) => {
        const next = applied(before, action);
        return next !== undefined && members(next) === members(now);
      });
      if (!made) fail(`M2: nobody asked to lead shard ${shardId} from ${textOf(before)} to ${textOf(now)}`);
    },
  };
}

function idsOf(a: Membership, b: Membership): number[] {
  const groups = [a, b].flatMap((m) => [m.voters, m.nonVotings, m.witnesses]);
  return [...new Set(groups.flatMap((group) => [...group.keys()]))];
}

function members(m: Membership): string {
  const text = textOf(m);
  return text.slice(text.indexOf(":"));
}
