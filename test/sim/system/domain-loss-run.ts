/**
 * One seeded run in which the masters move replicas, and a zone or a machine fails permanently at a random moment.
 *
 * V12: every shard, and the masters' own, commits a write again within ten election timeouts, even while NATS is down or
 * the scheduler is paused. Afterwards every shard gets its repair with no command (V11), and a replacement of a
 * master is finished or abandoned. The only excuse is the documented limit of witnesses: the voter that is left lacks entries which the witness has.
 */
import assert from "node:assert/strict";
import type { MasterCommand, OperationStepKind } from "../../../master/db/index.js";
import type { Master } from "../../../master/loop/index.js";
import { prepareReplicaMove } from "../../../master/plan/index.js";
import { encodeKvCommand, encodeKvText } from "../../../nodehost/apps/index.js";
import { isOpError, noOpSession } from "../../../nodehost/index.js";
import { seededRandom } from "../../../nodehost/testkit/seeded-random.js";
import { type HostId, MASTER_SHARD_ID, type ShardId } from "../../../shared/types/ids.js";
import { type Membership, membersOf } from "../../../shared/types/membership.js";
import { survives } from "../../kit/survival.js";
import type { SimMachine } from "../hosts/sim-cluster.js";
import { whyNotWhole } from "./calm.js";
import type { Lasting } from "./lasting-faults.js";
import { textOf } from "./ledger.js";
import { drawOptions, type SystemOptions } from "./options.js";
import { SystemRun } from "./seeded-run.js";

export const COMPLICATIONS = ["brokerDown", "paused", "leadingMaster"] as const;
const CAUSES = ["drain", "drain", "balance", "balance", "move", "move", "masterReplace"] as const;
const MEMBERS = [
  { voters: 3, witnesses: 0 },
  { voters: 3, witnesses: 0 },
  { voters: 2, witnesses: 1 },
  { voters: 2, witnesses: 1 },
  { voters: 5, witnesses: 0 },
] as const;
/** The steps that change who votes are drawn most often. */
const STEPS: readonly (readonly OperationStepKind[])[] = [
  ["join"],
  ["promote", "addWitness"],
  ["promote", "addWitness"],
  ["promote", "addWitness"],
  ["remove"],
  ["remove"],
];
const STREAM = 0x20e1;
const DOMAINS = 3;
const ELECTION_TICKS = { shards: 6, masters: 10 };
/** The masters wait 20 s for a new master that has fallen silent. */
const REPLACEMENT_ENDS_MS = 40_000;
const PROBE = encodeKvCommand({ op: "put", key: encodeKvText("probe"), value: encodeKvText("") });

export interface DomainLoss {
  readonly options: SystemOptions;
  /** Why replicas move. */
  readonly cause: (typeof CAUSES)[number];
  /** `leadingMaster`: the master that fails with the domain is the leader. */
  readonly complications: readonly (typeof COMPLICATIONS)[number][];
  /** The domain fails soon after the first move has reached one of these steps. */
  readonly steps: readonly OperationStepKind[];
  /** The host whose replicas move has a witness, if there are witnesses. Otherwise it has a voter. */
  readonly movesWitness: boolean;
  /** False if the failure hits another domain than the one in which replicas move. */
  readonly hitsMoves: boolean;
}

/** Host `n` is in domain `n % 3`, which is a zone, a machine with several instances, or both. */
export function drawDomainLoss(seed: number, given: Partial<DomainLoss> = {}): DomainLoss {
  const random = seededRandom(seed ^ STREAM);
  const members = MEMBERS[random.int(MEMBERS.length)] ?? MEMBERS[0];
  const hosts = DOMAINS * (members.voters === 5 ? 3 : 2 + random.int(2));
  const [hasZones, hasMachines] =
    [
      [true, true],
      [true, false],
      [false, true],
    ][random.int(3)] ?? [];
  const machineLabels = Array.from({ length: hosts }, (_, number) => `m${number % DOMAINS}`);
  const cause = given.cause ?? CAUSES[random.int(CAUSES.length)] ?? "drain";
  const options = drawOptions(seed, {
    ...{ hosts, zones: hasZones ? DOMAINS : 0, ...(hasMachines && { machineLabels }), ...members },
    ...{ shards: 3 + random.int(3), balance: cause === "balance", faults: [], goneForever: false, isLasting: true },
  });
  const complications = COMPLICATIONS.filter(() => random.next() < 0.3);
  const steps = STEPS[random.int(STEPS.length)] ?? [];
  return {
    options,
    cause,
    complications,
    steps,
    hitsMoves: random.next() < 0.6,
    movesWitness: random.next() < 0.5,
    ...given,
  };
}

export class DomainLossRun extends SystemRun {
  readonly loss: DomainLoss;
  /** Number of shards that had one voting member too many when the domain failed. */
  caughtInMove = 0;
  readonly #dead = new Map<number, Lasting>();
  readonly #excused = new Set<ShardId>();

  constructor(loss: DomainLoss) {
    super(loss.options);
    this.loss = loss;
  }

  get summary(): string {
    const { hosts, zones, voters, witnesses, shards } = this.options;
    const layout = `${hosts} hosts ${zones === 0 ? "on machines" : "in zones"}, ${shards} shards of ${voters}+${witnesses}`;
    const what = [this.loss.cause, ...this.loss.complications].join(", ");
    return `${layout}; ${what}; ${this.caughtInMove} caught in a move, ${this.#excused.size} behind a witness`;
  }

  override async trouble(): Promise<void> {
    const { world, options, broker } = this.system;
    const { complications, steps, hitsMoves } = this.loss;
    const domain = await this.#startMoves();
    const endMs = world.nowMs + 5 * this.system.timing.downMs;
    const isDue = (): boolean => this.#currentSteps().some((kind) => steps.includes(kind));
    // Balancing may find nothing to move.
    await world.when("the moment of the failure", () => isDue() || world.nowMs > endMs, 2 * endMs);
    await world.run(world.random.next() * 2 * options.rttMs);
    if (complications.includes("paused")) await this.#setPaused(true);
    if (complications.includes("brokerDown")) {
      this.system.brokerDownSince = world.nowMs;
      broker.down();
      await world.run(world.random.next() * 2 * options.rttMs);
    }
    this.#lose(hitsMoves ? domain : (domain + 1 + world.random.int(DOMAINS - 1)) % DOMAINS);
    await this.#mustServe([...this.ledger.shards, MASTER_SHARD_ID]);
    if (complications.includes("paused") && this.result().problem === "") {
      this.nemesis.end(new Set(this.#dead.keys()));
      await this.#setPaused(false);
    }
  }

  override async last(): Promise<void> {
    const { system } = this;
    if (this.loss.cause === "masterReplace" && this.result().problem === "") await this.#mustEndReplacement();
    // The master that was replaced has exited.
    for (const { number } of system.masterMachines) if (!system.isUp(number)) this.#dead.set(number, { kind: "dead" });
    await super.last(this.#dead, this.#excused);
  }

  /** The masters' own replacement has no operation, but passes through the same steps. */
  #currentSteps(): OperationStepKind[] {
    const store = this.system.leader()?.master.store;
    if (store === undefined) return [];
    if (this.loss.cause !== "masterReplace")
      return [...store.view().operations.values()].flatMap(({ steps, step }) => steps[step]?.kind ?? []);
    const { progress, membership } = store.info();
    const newId = this.options.masters + 1;
    if (membership?.voters.has(newId)) return ["remove"];
    return [progress.some(({ replicaId, match }) => replicaId === newId && match > 0) ? "promote" : "join"];
  }

  /** Replaces the first master by the spare machine, which is in the same domain. */
  async #replaceMaster(): Promise<void> {
    const { world, cluster, replacedMasters } = this.system;
    const old = cluster.machine(this.options.hosts);
    const leads = (): boolean => this.system.leader()?.number === old.number;
    if (this.loss.complications.includes("leadingMaster") && !leads()) {
      this.system.leader()?.master.store.host.requestLeaderTransfer(MASTER_SHARD_ID, 1);
      await world.when("the old master leads", leads);
    }
    replacedMasters.add(old.address).add(cluster.spare.address);
    const { master } = this.system.leader() ?? assert.fail("no master leads");
    await world.until(master.requestedReplacement.request(old.address, cluster.spare.address, false));
    this.system.start(cluster.spare.number);
  }

  async #mustEndReplacement(): Promise<void> {
    const { world, masters, options } = this.system;
    const hasEnded = ({ store }: Master): boolean => {
      const { voters, nonVotings } = store.membership() ?? {};
      const isRecorded = store.view().requestedReplacement !== undefined;
      return store.leadership().leading && !isRecorded && voters?.size === options.masters && nonVotings?.size === 0;
    };
    for (let ms = 0; ![...masters.values()].some(hasEnded); ms += 1_000) {
      if (ms > REPLACEMENT_ENDS_MS) return this.fail("V12: the replacement of a master has not ended");
      await world.run(1_000);
    }
    // Time for the removed master to learn of its removal, and to exit.
    await world.run(ELECTION_TICKS.masters * options.rttMs);
  }

  /** Returns the domain in which replicas move. */
  async #startMoves(): Promise<number> {
    const { system, ledger } = this;
    if (this.loss.cause === "masterReplace") {
      await this.#replaceMaster();
      return 0;
    }
    const members = [...ledger.shards].flatMap((shardId) => {
      const m = ledger.newest(shardId);
      return [...(m?.[this.loss.movesWitness && m.witnesses.size > 0 ? "witnesses" : "voters"].values() ?? [])];
    });
    const from = members[system.world.random.int(members.length)] ?? "";
    if (this.loss.cause === "move") this.#moveAll(from);
    else await this.#setDraining(from, true);
    if (this.loss.cause === "balance") {
      // Balancing refills the host that the drain has emptied.
      const holds = () => system.leader()?.master.store.view().placedCounts.get(from) ?? 0;
      for (let i = 0; i < 100 && (holds() > 0 || whyNotWhole(this) !== ""); i++) await system.world.run(1_000);
      await this.#setDraining(from, false);
    }
    return system.numberOf(from) % DOMAINS;
  }

  /** Runs `shard move` for every replica of the host, to another host of its domain. */
  #moveAll(from: HostId): void {
    const { system } = this;
    const { master } = system.leader() ?? {};
    const view = master?.loop.view();
    if (master === undefined || view === undefined) return;
    const to = system.hostIdOf((system.numberOf(from) + DOMAINS) % system.options.hosts);
    for (const shardId of this.ledger.shards) {
      try {
        const { command } = prepareReplicaMove(view, { shardId, from, to, why: "simulated" });
        if (command !== undefined) master.store.propose(command).catch((error) => this.note(`move: ${error}`));
      } catch (error) {
        if (!isOpError(error)) throw error;
      }
    }
  }

  #setDraining(hostId: HostId, draining: boolean): Promise<void> {
    const isSet = () => this.system.leader()?.master.store.view().hosts.get(hostId)?.draining === draining;
    return this.#commit(isSet, { kind: "setDraining", hostId, draining, atMs: 0 });
  }

  #setPaused(paused: boolean): Promise<void> {
    const isSet = () => this.system.leader()?.master.store.view().scheduler.paused === paused;
    return this.#commit(isSet, { kind: "setScheduler", paused, reason: "", atMs: 0 });
  }

  /** Returns as soon as the command is applied, so that the moves are still in flight. */
  async #commit(isApplied: () => boolean, command: MasterCommand): Promise<void> {
    const { world, timing } = this.system;
    await world.when("a master leads", () => this.system.leader() !== undefined, 10 * timing.downMs);
    this.system
      .leader()
      ?.master.store.propose(command)
      .catch((error) => this.note(`${command.kind}: ${error}`));
    await world.when(command.kind, isApplied);
  }

  /** Kills the hosts and the masters of the domain. */
  #lose(domain: number): void {
    const { system, ledger, options } = this;
    const hosts = system.hostMachines.filter(({ number }) => number % DOMAINS === domain);
    const wanted = (options.voters ?? 0) + (options.witnesses ?? 0);
    for (const shardId of ledger.shards) {
      const m = ledger.newest(shardId);
      if (m !== undefined && m.voters.size + m.witnesses.size > wanted) this.caughtInMove += 1;
    }
    for (const { number } of [...hosts, ...this.#mastersIn(domain)]) {
      this.note(`machine ${number} is gone for good`);
      this.#dead.set(number, { kind: "dead" });
      this.kill(number);
    }
  }

  #mastersIn(domain: number): SimMachine[] {
    const { system, loss } = this;
    if (loss.cause === "masterReplace") {
      const all = [...system.masterMachines, system.cluster.spare];
      return all.filter(({ number }) => system.domainsOf(number)[0] === system.domainsOf(domain)[0]);
    }
    // The masters are alike, so any of them may be the one in this domain.
    const leader = system.leader()?.number;
    const isLeaderHit = loss.complications.includes("leadingMaster");
    return system.masterMachines.filter(({ number }) => (number === leader) === isLeaderHit).slice(0, 1);
  }

  async #mustServe(shardIds: readonly ShardId[]): Promise<void> {
    const { world, options } = this.system;
    const startMs = world.nowMs;
    const waiting = new Set(shardIds);
    const limitMsOf = (shardId: ShardId): number =>
      10 * options.rttMs * ELECTION_TICKS[shardId === MASTER_SHARD_ID ? "masters" : "shards"];
    const late: ShardId[] = [];
    while (waiting.size > 0) {
      for (const shardId of waiting) {
        if (world.nowMs - startMs <= limitMsOf(shardId)) {
          this.#write(shardId)?.then(
            () => waiting.delete(shardId),
            () => {},
          );
          continue;
        }
        waiting.delete(shardId);
        if (this.#isBehindWitness(shardId)) this.#excused.add(shardId);
        else late.push(shardId);
      }
      await world.run(2 * options.rttMs);
    }
    const texts = late.map((shardId) => {
      const m = this.ledger.newest(shardId);
      return `shard ${shardId}${m === undefined ? "" : ` (${textOf(m)})`}`;
    });
    if (late.length > 0) this.fail(`V12: no write within ten election timeouts to ${texts.join(", ")}`);
  }

  #write(shardId: ShardId): Promise<unknown> | undefined {
    const { system } = this;
    if (shardId === MASTER_SHARD_ID) {
      const event = { severity: "info", event: "probe", subject: "", text: "", atMs: 0 } as const;
      const master = [...system.masters.values()].find(({ store }) => store.leadership().leading);
      return master?.store.commit({ kind: "appendEvent", ...event });
    }
    const leader = this.ledger.leaderOf(shardId);
    return leader === undefined ? undefined : system.cluster.host(leader).syncPropose(noOpSession(shardId), PROBE);
  }

  #isBehindWitness(shardId: ShardId): boolean {
    const m = this.ledger.newest(shardId);
    if (m === undefined || !survives(m, this.#goneOf(m))) return false;
    const lastIndexOf = (group: Membership["voters"]): number =>
      Math.max(0, ...[...group].map(([id, hostId]) => this.ledger.stats(hostId, shardId, id)?.lastIndex ?? 0));
    return lastIndexOf(m.witnesses) > lastIndexOf(m.voters);
  }

  #goneOf(m: Membership): number[] {
    return [...membersOf(m)].flatMap(([id, hostId]) => (this.#dead.has(this.system.numberOf(hostId)) ? id : []));
  }
}
