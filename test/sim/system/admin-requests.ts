/**
 * Operator requests to the masters of a simulated system during faults: shards are created, resized and deleted, hosts
 * are drained and put into maintenance, replicas and leaders are moved to a host, and many shards, the settings and the
 * planner module are changed. The leading master commits a request; one that gets lost is not repeated.
 */
import type { MasterCommand, ShardSpec } from "../../../master/db/index.js";
import type { Master } from "../../../master/loop/index.js";
import { newShardPlacer, prepareReplicaMove, validateLeaderTransfer } from "../../../master/plan/index.js";
import { updateSelectedShards } from "../../../shared/client/masters/index.js";
import { isOpError } from "../../../shared/errors.js";
import type { ShardId } from "../../../shared/types/ids.js";
import { emptyMembership } from "../../../shared/types/membership.js";
import { MASTER_SERVICE } from "../../../shared/wire/index.js";
import { adminOf } from "./admin.js";
import type { Fault } from "./options.js";
import { BROKEN, careless } from "./planners.js";
import type { SimSystem } from "./system.js";

const SHARDS_MAX = 12;

export interface AdminRequestsOptions {
  readonly system: SimSystem;
  readonly note: (what: string) => void;
}

export class AdminRequests {
  readonly #system: SimSystem;
  readonly #note: (what: string) => void;
  #drained: number | undefined;
  #serviced: number | undefined;
  #keys = 0;
  /** Number of requests whose outcome is not known yet. */
  #open = 0;

  constructor({ system, note }: AdminRequestsOptions) {
    this.#system = system;
    this.#note = note;
  }

  /** The host that is being drained, or will be once the request is committed. */
  get drained(): number | undefined {
    return this.#drained;
  }

  /** Returns false if no master leads or there is nothing to request. */
  send(fault: Fault, host: number): boolean {
    const master = this.#system.leader()?.master;
    if (master === undefined) return false;
    switch (fault) {
      case "drain":
        return this.#drain(master, host);
      case "maintenance":
        return this.#service(master, host);
      case "resize":
        return this.#resize(master);
      case "move":
        return this.#move(master, host);
      case "changeMany":
        return this.#changeMany();
      case "settings":
        return this.#changeSettings();
      case "planner": {
        const { random } = this.#system.world;
        this.#system.planner = Object.values(BROKEN)[random.int(9)] ?? careless(random);
        return true;
      }
      case "createShard":
        return this.create(master);
      case "deleteShard":
        return this.#delete(master);
      default:
        return false;
    }
  }

  /** Ends drains and maintenance, and waits for open requests. */
  async calm(): Promise<void> {
    const { world, timing } = this.#system;
    this.#system.planner = async () => [];
    // Limited, because requests to a master that has died never end.
    for (let i = 0; this.#open > 0 && i < 60; i++) await world.run(timing.reportIntervalMs);
    for (const number of [this.#drained, this.#serviced]) {
      if (number === undefined) continue;
      const hostId = this.#system.hostIdOf(number);
      await this.insist(() => {
        const host = this.#system.leader()?.master.store.view().hosts.get(hostId);
        if (host === undefined || host.draining)
          return { kind: "setDraining", hostId, draining: false, atMs: this.#nowMs };
        if (host.maintenanceUntilMs === 0) return undefined;
        return { kind: "setMaintenance", hostId, untilMs: 0, reason: "", atMs: this.#nowMs };
      });
    }
    // Time for the masters to react to the last requests.
    await world.run(4 * timing.reportIntervalMs);
  }

  /** Confirms that a host is permanently lost, so that it does not count as part of an outage. */
  async acknowledge(number: number): Promise<void> {
    const hostId = this.#system.hostIdOf(number);
    await this.insist(() => {
      const host = this.#system.leader()?.master.store.view().hosts.get(hostId);
      if (host === undefined || host.acknowledgedAtMs > 0) return undefined;
      return { kind: "acknowledgeLoss", hostIds: [hostId], acknowledged: true, reason: "burnt", atMs: this.#nowMs };
    });
  }

  /** Repeats a command until the leading master's state shows that nothing is left to do. */
  async insist(wanted: () => MasterCommand | undefined): Promise<void> {
    const { world } = this.#system;
    for (let attempt = 0; attempt < 100; attempt++) {
      const master = this.#system.leader()?.master;
      const revisions = [...this.#system.masters.values()].map(({ store }) => store.view().revision);
      // A master that was frozen may still believe that it leads, and lack the request that is to be undone.
      if (master !== undefined && master.store.view().revision === Math.max(...revisions)) {
        const command = wanted();
        if (command === undefined) return;
        this.#commit(master, command);
      }
      await world.run(20 * this.#system.options.rttMs);
    }
    throw new Error("no master accepts an admin request");
  }

  get #nowMs(): number {
    return Math.floor(this.#system.world.nowMs);
  }

  #commit(master: Master, command: MasterCommand): boolean {
    return this.#follow(
      command.kind,
      master.store.propose(command).then(({ code }) => code),
    );
  }

  #follow(name: string, result: Promise<unknown>): boolean {
    const ended = (how: string): void => {
      this.#open -= 1;
      this.#note(`${name}: ${how}`);
    };
    this.#open += 1;
    result.then(
      (value) => ended(typeof value === "string" ? value : "ok"),
      (error: unknown) => ended(String(error)),
    );
    return true;
  }

  #drain(master: Master, number: number): boolean {
    const before = this.#drained;
    this.#drained = before === undefined ? number : undefined;
    const hostId = this.#system.hostIdOf(before ?? number);
    return this.#commit(master, { kind: "setDraining", hostId, draining: before === undefined, atMs: this.#nowMs });
  }

  #service(master: Master, number: number): boolean {
    const before = this.#serviced;
    this.#serviced = before === undefined ? number : undefined;
    const hostId = this.#system.hostIdOf(before ?? number);
    const untilMs = before === undefined ? Math.round(this.#nowMs + 3 * this.#system.timing.downMs) : 0;
    return this.#commit(master, { kind: "setMaintenance", hostId, untilMs, reason: "service", atMs: this.#nowMs });
  }

  #resize(master: Master): boolean {
    const shardId = this.#anyShard(master);
    const spec = master.store.view().shards.get(shardId)?.spec;
    if (spec === undefined) return false;
    const voters = spec.voters === 3 && this.#system.options.hosts > 5 ? 5 : 3;
    const size = this.#sizeWithWitness() ?? { voters, witnesses: this.#system.options.witnesses ?? 0 };
    return this.#commit(master, {
      kind: "updateSpec",
      shardId,
      spec: { ...spec, ...size, nonVotings: 0 },
      atMs: this.#nowMs,
    });
  }

  /**
   * Draws the size of a shard with a witness, or undefined for a shard without one. The members must fit on the hosts
   * that stay, also after `changeMany` has asked for three voters and a non-voting member.
   */
  #sizeWithWitness(): Pick<ShardSpec, "voters" | "witnesses"> | undefined {
    const { options, world } = this.#system;
    const { witnessShare = 0 } = options;
    if (witnessShare === 0 || world.random.next() >= witnessShare) return undefined;
    const votersMax = options.hosts - Number(options.goneForever) - Number(this.#hasNonVotings()) - 1;
    if (votersMax < 3) return undefined;
    return { voters: Math.min(votersMax, [2, 2, 2, 3, 4][world.random.int(5)] ?? 2), witnesses: 1 };
  }

  #changeMany(): boolean {
    const change = { fields: ["voters", "nonVotings"], voters: 3, nonVotings: this.#nonVotings() };
    return this.#follow("changeMany", updateSelectedShards(adminOf(this.#system), { app: "kv" }, change));
  }

  /** A non-voting member stands in when a voter is lost. */
  #nonVotings(): number {
    return this.#hasNonVotings() ? this.#system.world.random.int(2) : 0;
  }

  #hasNonVotings(): boolean {
    const { hosts, faults } = this.#system.options;
    return hosts > 4 && faults.includes("changeMany");
  }

  #changeSettings(): boolean {
    const ask = adminOf(this.#system);
    const few = (): number => 1 + this.#system.world.random.int(3);
    const limits = { copies: few(), copiesPerHost: few(), requestsPerHost: few(), snapshotBytesPerSecond: 1e6 * few() };
    this.#follow("defaults", ask(MASTER_SERVICE.setShardDefaults, { fields: ["voters"], voters: few() }));
    return this.#follow("limits", ask(MASTER_SERVICE.setLimits, { limits }));
  }

  /** Moves a replica to the host, or the leadership if the host has a replica. Forbidden requests are refused. */
  #move(master: Master, number: number): boolean {
    const view = master.loop.view();
    const shardId = this.#anyShard(master);
    const { voters, witnesses } = view?.db.shards.get(shardId)?.confirmed ?? emptyMembership();
    const members = [...voters.values(), ...witnesses.values()];
    const to = this.#system.hostIdOf(number);
    const from = members[this.#system.world.random.int(Math.max(1, members.length))];
    if (view === undefined || from === undefined) return false;
    try {
      if (members.includes(to)) {
        master.loop.requestLeader(shardId, validateLeaderTransfer(view, shardId, to).replicaId);
        return true;
      }
      const { command } = prepareReplicaMove(view, { shardId, from, to, why: "simulated" });
      return command !== undefined && this.#commit(master, command);
    } catch (error) {
      if (!isOpError(error)) throw error;
      this.#note(`move: ${error.code}`);
      return false;
    }
  }

  create(master: Master): boolean {
    const view = master.loop.view();
    if (view === undefined || view.db.shards.size >= SHARDS_MAX) return false;
    const spec = this.#spec();
    const placement = newShardPlacer(view, this.#system.world.random.int(1000))(spec);
    if (!("places" in placement)) return false;
    this.#keys += 1;
    const clientKey = `key-${this.#keys}`;
    return this.#commit(master, { kind: "createShard", clientKey, spec, places: placement.places, atMs: this.#nowMs });
  }

  #delete(master: Master): boolean {
    const living = [...master.store.view().shards.values()].filter(
      (shard) => !shard.tombstone && shard.spec.app === "kv",
    );
    if (living.length < 3) return false;
    const { shardId } = living[this.#system.world.random.int(living.length)] ?? { shardId: 0 };
    return this.#commit(master, { kind: "tombstoneShard", shardId, reason: "no longer wanted", atMs: this.#nowMs });
  }

  #anyShard(master: Master): ShardId {
    const ids = [...master.store.view().shards.values()].map((shard) => shard.shardId);
    return ids[this.#system.world.random.int(ids.length)] ?? 0;
  }

  #spec(): ShardSpec {
    const { random } = this.#system.world;
    const { snapshotEntries } = this.#system.options;
    const settings = { electionTicks: 6, heartbeatTicks: 2, snapshotEntries, compactionOverhead: 5 };
    const drawn = random.next() < 0.2 ? 1 : 3;
    const { voters, witnesses } = this.#sizeWithWitness() ?? {
      voters: this.#system.options.voters ?? drawn,
      witnesses: this.#system.options.witnesses ?? 0,
    };
    const spread = this.#system.options.zones > 0 && voters === 3 ? ["vary=zone"] : [];
    const isChosen = this.#system.options.faults.includes("planner") && random.next() < 0.5;
    const placement = isChosen ? ["balance=planner"] : spread;
    return {
      name: "",
      app: "kv",
      voters,
      nonVotings: this.#nonVotings(),
      witnesses,
      placement,
      region: "",
      settings,
    };
  }
}
