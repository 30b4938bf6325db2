/** Planner modules for simulated masters: careless ones, and broken ones. */
import type { PlannerModuleRunner } from "../../../master/api/index.js";
import type { Env } from "../../../shared/env/env.js";

type Module = PlannerModuleRunner["ask"];

export const BROKEN = {
  throws: () => Promise.reject(new Error("no\nidea")),
  hangs: () => new Promise(() => {}),
  nonsense: async ({ shards }) => shards.map(({ shardId }) => ({ shardId, voters: ["nowhere"] })),
} satisfies Record<string, Module>;

/** Returns a new random placement in every call, also on dead hosts, and sometimes with too few voters. */
export function careless(random: Env["random"]): Module {
  return async ({ hosts, shards }) =>
    shards.map(({ shardId, voters, nonVotings }) => {
      const free = hosts.map(({ hostId }) => hostId);
      const draw = (length: number) => Array.from({ length }).flatMap(() => free.splice(random.int(free.length), 1));
      const chosen = draw(random.next() < 0.1 ? 1 : voters);
      return { shardId, voters: chosen, nonVoters: draw(nonVotings), leader: chosen[0] };
    });
}
