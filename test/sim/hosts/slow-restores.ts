/**
 * Makes some restores of received snapshots take many election timeouts, and checks that one snapshot is enough: a
 * leader sends no second snapshot to a member that has begun to restore the first, before that member has stored the
 * entries that were written meanwhile. A new leader may, and so may a leader whose log or disk was short of space.
 */
import type { HostListeners } from "../../../nodehost/index.js";
import { seededRandom } from "../../../nodehost/testkit/seeded-random.js";
import { LIMITS } from "../../../shared/limits.js";
import type { SimMachine } from "./sim-cluster.js";

/** A random stream of its own, so that seeds without slow restores keep their histories. */
const STREAM = 0x5e570e;
const SLOW_TIMEOUTS = { min: 3, max: 40 };

interface Sent {
  readonly leader: SimMachine;
  readonly term: number;
  readonly index: number;
}

interface Received {
  readonly machine: SimMachine;
  readonly index: number;
  /** The number of state machines that the host had created. It changes when the replica or the host restarts. */
  readonly created: number;
  isBegun: boolean;
  /** The member has caught up with the writes during its restore when it has this entry. */
  goal: number;
}

export class SlowRestores {
  /** False when the faults have ended. The check continues. */
  isOn: boolean;
  readonly #drawMs: () => number;
  readonly #fail: (text: string) => void;
  /** By shard and receiving replica. */
  readonly #sent = new Map<string, Sent>();
  readonly #received = new Map<string, Received>();

  /** A third of the seeds above `lastFixedSeed` have slow restores. */
  constructor(run: { seed: number; lastFixedSeed: number; electionMs: number }, fail: (text: string) => void) {
    const random = seededRandom(run.seed ^ STREAM);
    const { min, max } = SLOW_TIMEOUTS;
    this.isOn = run.seed > run.lastFixedSeed && random.next() < 1 / 3;
    this.#drawMs = () => (random.next() < 0.5 ? 0 : run.electionMs * (min + random.int(max - min)));
    this.#fail = fail;
  }

  listenersOf(machine: SimMachine): HostListeners {
    return {
      snapshotSendStarted: ({ shardId, to }) => this.#check(machine, shardId, to),
      snapshotSendCompleted: ({ shardId, to, index }) => {
        const term = infoOf(machine, shardId)?.term ?? 0;
        if (infoOf(machine, shardId)?.isLeader) this.#sent.set(`${shardId}/${to}`, { leader: machine, term, index });
      },
      snapshotReceived: ({ shardId, replicaId, index }) => {
        const { appFaults } = machine;
        const received = { machine, index, created: appFaults.created, isBegun: false, goal: Number.POSITIVE_INFINITY };
        this.#received.set(`${shardId}/${replicaId}`, received);
        appFaults.nextRestore.set(shardId, () => {
          received.isBegun = true;
          return this.isOn ? this.#drawMs() : 0;
        });
      },
      snapshotRecovered: ({ shardId, replicaId }) => {
        const key = `${shardId}/${replicaId}`;
        const [sent, received] = [this.#sent.get(key), this.#received.get(key)];
        if (received !== undefined) received.goal = (sent && infoOf(sent.leader, shardId)?.commit) ?? 0;
      },
      logCompacted: () => {
        const isCrowded = (machine.logDb?.metrics().segments ?? 0) > LIMITS.logSegmentsMax;
        if (!isCrowded && machine.disk.capacityBytes >= Number.MAX_SAFE_INTEGER) return;
        for (const [key, { leader }] of this.#sent) if (leader === machine) this.#sent.delete(key);
      },
    };
  }

  #check(leader: SimMachine, shardId: number, to: number): void {
    const key = `${shardId}/${to}`;
    const [sent, received] = [this.#sent.get(key), this.#received.get(key)];
    this.#sent.delete(key);
    if (sent?.leader !== leader || sent.term !== infoOf(leader, shardId)?.term) return;
    if (received?.index !== sent.index || !received.isBegun) return;
    const member = infoOf(received.machine, shardId);
    if (member?.replicaId !== to || received.machine.appFaults.created !== received.created) return;
    if ((member.logEnd?.index ?? 0) < received.goal)
      this.#fail(`replica ${to} of shard ${shardId} needs a second snapshot after the one at ${sent.index}`);
  }
}

function infoOf({ host }: SimMachine, shardId: number) {
  const options = { skipLogInfo: true, skipStateHash: true };
  return host?.getNodeHostInfo(options).clusterInfo.find((info) => info.shardId === shardId);
}
