/**
 * M11: silence on the bus is no proof. `recover` never offers to give up a member that runs with its data and that the
 * leading master can ask, directly or through any other host, and masters do not keep calling a quorum lost that such
 * members form. An operator asks for the plan of `recover` whenever a host is disconnected.
 */
import { recoverShards } from "../../../../master/api/recover-shards.js";
import type { Master } from "../../../../master/loop/index.js";
import { ASK_MS, RELAY_MS } from "../../../../shared/client/port.js";
import { isOpError } from "../../../../shared/errors.js";
import type { HostId, ReplicaId, ShardId } from "../../../../shared/types/ids.js";
import { isTextbookQuorum } from "../../../kit/majority.js";
import { answers } from "../asking.js";
import type { Invariant, Sight } from "./invariant.js";

const DRY_RUN = { shards: [], giveUp: [], planHash: "", dryRun: true, reason: "", by: "" };
const QUESTION_MS = ASK_MS + RELAY_MS;

export function m11({ system, ledger, blindMs, fail }: Sight): Invariant {
  /** Since when a master could have asked a member, by "master shard replica". */
  let askable = new Map<string, number>();
  const planning = new WeakSet<Master>();

  const canAsk = (master: number, host: number): boolean => {
    const relays = system.hostMachines.filter(({ number }) => number !== host);
    const isRelayed = relays.every(({ number }) => answers(system, master, number) && answers(system, number, host));
    return !system.deadSince.has(master) && (answers(system, master, host) || isRelayed);
  };
  const runs = (master: number, shardId: ShardId, [replicaId, hostId]: readonly [ReplicaId, HostId]): boolean =>
    canAsk(master, system.numberOf(hostId)) && ledger.stats(hostId, shardId, replicaId) !== undefined;
  const sinceMs = (master: number, shardId: ShardId, replicaId: ReplicaId): number =>
    askable.get(`${master} ${shardId} ${replicaId}`) ?? Number.POSITIVE_INFINITY;

  const note = (master: number): void => {
    const now = new Map<string, number>();
    for (const shardId of ledger.shards) {
      const m = ledger.newest(shardId);
      for (const member of m === undefined ? [] : [...m.voters, ...m.witnesses]) {
        if (!runs(master, shardId, member)) continue;
        now.set(`${master} ${shardId} ${member[0]}`, Math.min(system.world.nowMs, sinceMs(master, shardId, member[0])));
      }
    }
    askable = now;
  };

  const checkStatus = (number: number, master: Master): void => {
    const knownMs = system.world.nowMs - blindMs - system.timing.suspectMs - 2 * QUESTION_MS;
    for (const { shardId, health } of master.loop.lastPlan?.shards ?? []) {
      const m = master.store.shard(shardId)?.confirmed;
      if (health !== "quorumLost" || m === undefined) continue;
      const running = [...m.voters.keys(), ...m.witnesses.keys()].filter(
        (id) => sinceMs(number, shardId, id) < knownMs,
      );
      if (!isTextbookQuorum(m, (id) => running.includes(id))) continue;
      fail(`M11: shard ${shardId} is said to have lost its quorum, while its members ${running} run and can be asked`);
    }
  };

  const checkPlan = async (number: number, master: Master): Promise<void> => {
    const [view, plan] = [master.loop.view(), master.loop.lastPlan];
    if (view === undefined || plan === undefined || planning.has(master)) return;
    if (![...view.detector.hosts.values()].some(({ liveness }) => liveness === "disconnected" || liveness === "down"))
      return;
    const knownMs = system.world.nowMs - QUESTION_MS;
    planning.add(master);
    const { shards } = await recoverShards({ env: master.options.env, master, view }, plan, DRY_RUN).finally(() =>
      planning.delete(master),
    );
    for (const { shardId, lost } of shards) {
      const running = lost.find(({ replicaId, hostId }) => {
        return sinceMs(number, shardId, replicaId) < knownMs && runs(number, shardId, [replicaId, hostId]);
      });
      if (running !== undefined)
        fail(`M11: recover gives up replica ${running.replicaId} of shard ${shardId}, which runs`);
    }
  };

  return {
    sample: () => {
      const leader = system.leader();
      if (leader === undefined) return askable.clear();
      note(leader.number);
      checkStatus(leader.number, leader.master);
      checkPlan(leader.number, leader.master).catch((error: unknown) => {
        if (!isOpError(error) || error.code !== "DL_ERR_NOT_LEADER") fail(`M11: recover failed: ${String(error)}`);
      });
    },
  };
}
