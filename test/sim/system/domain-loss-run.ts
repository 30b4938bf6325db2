/**
 * One seeded run in which the masters move replicas, and a zone or a machine fails permanently at a random moment.
 *
 * V12: every shard, and the masters' own, commits a write again within ten election timeouts, even while NATS is down or
 * the scheduler is paused. Afterwards every shard gets its repair with no command (V11). The only excuse is the
 * documented limit of witnesses: the voter that is left lacks entries which the witness has.
 */
import type { MasterCommand, OperationStepKind } from "../../../master/db/index.js";
import { prepareReplicaMove } from "../../../master/plan/index.js";
import { encodeKvCommand, encodeKvText } from "../../../nodehost/apps/index.js";
import { isOpError, noOpSession } from "../../../nodehost/index.js";
import { seededRandom } from "../../../nodehost/testkit/seeded-random.js";
import { type HostId, MASTER_SHARD_ID, type ShardId } from "../../../shared/types/ids.js";
import { type Membership, membersOf } from "../../../shared/types/membership.js";
import { survives } from "../../kit/survival.js";
import { whyNotWhole } from "./calm.js";
import type { Lasting } from "./lasting-faults.js";
import { textOf } from "./ledger.js";
import { drawOptions, type SystemOptions } from "./options.js";
import { SystemRun } from "./seeded-run.js";

export const COMPLICATIONS = ["brokerDown", "paused", "leadingMaster"] as const;
const CAUSES = ["drain", "balance", "move"] as const;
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
const PROBE = encodeKvCommand({ op: "put", key: encodeKvText("probe"), value: encodeKvText("") });

export interface DomainLoss {
  readonly options: SystemOptions;
  /** Why replicas move. */
  readonly cause: (typeof CAUSES)[number];
  /** `leadingMaster`: the master that fails with the domain is the leader. */
  readonly complications: readonly (typeof COMPLICATIONS)[number][];
  /** The domain fails soon after the first move has reached one of these steps. */
  readonly steps: readonly OperationStepKind[];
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
    checksDomains: true,
  });
  const complications = COMPLICATIONS.filter(() => random.next() < 0.3);
  const steps = STEPS[random.int(STEPS.length)] ?? [];
  return { options, cause, complications, steps, hitsMoves: random.next() < 0.6, ...given };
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
    const isDue = (): boolean => {
      const operations = [...(this.system.leader()?.master.store.view().operations.values() ?? [])];
      return operations.some((one) => steps.some((kind) => one.steps[one.step]?.kind === kind));
    };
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

  override last(): Promise<void> {
    return super.last(this.#dead, this.#excused);
  }

  /** Returns the domain in which replicas move. */
  async #startMoves(): Promise<number> {
    const { system, ledger } = this;
    const members = [...ledger.shards].flatMap((shardId) => {
      const m = ledger.newest(shardId);
      return m === undefined ? [] : [...membersOf(m)].map(([, hostId]) => hostId);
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

  /** Kills the hosts of the domain, and one master. */
  #lose(domain: number): void {
    const { system, ledger, options } = this;
    const leader = system.leader()?.number;
    const master = system.masterMachines.find(
      ({ number }) => (number === leader) === this.loss.complications.includes("leadingMaster"),
    );
    const hosts = system.hostMachines.filter(({ number }) => number % DOMAINS === domain);
    const wanted = (options.voters ?? 0) + (options.witnesses ?? 0);
    for (const shardId of ledger.shards) {
      const m = ledger.newest(shardId);
      if (m !== undefined && m.voters.size + m.witnesses.size > wanted) this.caughtInMove += 1;
    }
    for (const { number } of master === undefined ? hosts : [...hosts, master]) {
      this.note(`machine ${number} is gone for good`);
      this.#dead.set(number, { kind: "dead" });
      this.kill(number);
    }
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
