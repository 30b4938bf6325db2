/**
 * The cost of a placement. Creation, repairs, drains, balancing, forecasts and `status` all judge hosts by this cost,
 * so that none of them undoes the work of another.
 *
 * A cost is a list of numbers, which are compared lexicographically. Lower is better. The order is:
 * 1. The mandatory rules for voters that are broken (`member=`, `vary=…!`).
 * 2. For each label, whether the loss of one domain would cost the quorum, and whether it would cost all the data.
 * 3. For each label, the pairs of votes that share a domain, and the pairs of copies of the data that do.
 * 4. Whether the rule `leader=` finds no voter.
 *
 * The labels are `machine`, those of the `vary` rules, `zone` and the region, in this order. A domain is the set of
 * hosts with one value of a label. A voter has a vote and a copy of the data, and a witness has only a vote.
 *
 * Invariant: the cost of a layout is the sum of the costs of adding its members, in any order. So a move that lowers
 * the cost of one member lowers the cost of the layout, and such moves come to an end.
 */

import type { HostId } from "../../../shared/types/ids.js";
import type { Role } from "../../../shared/types/membership.js";
import { toleratedLosses } from "../../../shared/types/quorum.js";
import type { HostRecord, ShardSpec } from "../../db/index.js";
import { hostLabelValue, matchesHostFilters, type PlacementRules } from "./placement-rules.js";

export type Cost = readonly number[];

/** A member of a shard, as far as placement is concerned. */
export interface PlacedMember {
  readonly hostId: HostId;
  readonly role: Role;
}

/** A label over which members are spread. */
interface SpreadLabel {
  readonly key: string;
  /** True for the label of a `vary` rule, which does not apply to non-voting members. */
  readonly isRule: boolean;
  readonly isStrict: boolean;
  /** Returns the host's domain, or "" if the host shares its domain with no other host. */
  readonly domainOf: (host: HostRecord) => string;
}

const DEFAULT = { isRule: false, isStrict: false };
const MACHINE: SpreadLabel = { key: "machine", domainOf: ({ labels }) => labels["machine"] ?? "", ...DEFAULT };
const ZONE: SpreadLabel = { key: "zone", domainOf: ({ labels }) => labels["zone"] ?? "", ...DEFAULT };
const REGION: SpreadLabel = { key: "region", domainOf: ({ region }) => region, ...DEFAULT };
/** For a `vary` rule, all hosts without the label form one domain. */
const UNLABELED = "none";

/** Computes the costs of placements for the shards of one spec. */
export class PlacementCosts {
  readonly rules: PlacementRules;
  readonly labels: readonly SpreadLabel[];
  readonly #hostOf: (hostId: HostId) => HostRecord | undefined;
  /** How many votes, and how many copies of the data, a domain can hold without being indispensable. At least 1. */
  readonly #votesMax: number;
  readonly #copiesMax: number;

  constructor(spec: ShardSpec, rules: PlacementRules, hostOf: (hostId: HostId) => HostRecord | undefined) {
    this.rules = rules;
    this.#hostOf = hostOf;
    const varied = rules.vary.map(({ key, strict }): SpreadLabel => {
      const domainOf = (host: HostRecord): string => {
        const value = hostLabelValue(host, key);
        return value === undefined ? UNLABELED : `=${value}`;
      };
      return { key, isRule: true, isStrict: strict, domainOf };
    });
    this.labels = [MACHINE, ...varied, ZONE, REGION];
    this.#votesMax = Math.max(1, toleratedLosses(spec.voters + spec.witnesses));
    this.#copiesMax = Math.max(1, spec.voters - 1);
  }

  /** Returns a function that gives the cost of adding a member of this role on a host, beside the `staying` members. */
  ofAdding(role: Role, staying: readonly PlacedMember[]): (hostId: HostId) => Cost {
    const { labels, rules } = this;
    const others: { readonly host: HostRecord; readonly hasData: boolean }[] = [];
    for (const member of staying) {
      const host = member.role === "nonVoting" ? undefined : this.#hostOf(member.hostId);
      if (host !== undefined) others.push({ host, hasData: member.role === "voter" });
    }
    const isVoter = role === "voter";
    const mayLead = (host: HostRecord): boolean => rules.leader === undefined || matchesHostFilters(host, rules.leader);
    const hasLeader = rules.leader === undefined || others.some(({ host, hasData }) => hasData && mayLead(host));
    return (hostId) => {
      const cost = new Array<number>(2 + 4 * labels.length).fill(0);
      const host = this.#hostOf(hostId);
      if (host === undefined) return cost.fill(1);
      let broken = Number(isVoter && !matchesHostFilters(host, rules.voters));
      let at = 1;
      for (const { isRule, isStrict, domainOf } of labels) {
        const domain = isRule && role === "nonVoting" ? "" : domainOf(host);
        let votes = 0;
        let copies = 0;
        for (const other of others) {
          if (domain === "" || domainOf(other.host) !== domain) continue;
          votes += 1;
          if (isVoter && other.hasData) copies += 1;
        }
        if (isVoter && isStrict) broken += domain === UNLABELED ? 1 : copies;
        cost[at] = Number(role !== "nonVoting" && votes >= this.#votesMax);
        cost[at + 1] = Number(copies >= this.#copiesMax);
        cost[at + 2 * labels.length] = votes;
        cost[at + 2 * labels.length + 1] = copies;
        at += 2;
      }
      cost[0] = broken;
      // The first voter that may lead is a gain. Charging the other voters instead would depend on their order.
      if (isVoter && !hasLeader && mayLead(host)) cost[cost.length - 1] = -1;
      return cost;
    };
  }

  /** Returns by how much the cost changes if a member moves to the host `to`. `staying` are the other members. */
  ofMove({ role, hostId }: PlacedMember, staying: readonly PlacedMember[], to: HostId): Cost {
    const costOn = this.ofAdding(role, staying);
    return addCosts(costOn(to), costOn(hostId), -1);
  }

  /** Returns the cost of a layout of voters and witnesses. */
  ofLayout(members: readonly PlacedMember[]): Cost {
    return members.reduce<Cost>(
      (sum, { role, hostId }, at) => addCosts(this.ofAdding(role, members.slice(0, at))(hostId), sum),
      [],
    );
  }

  /** If this change of the cost makes the spread worse, returns the label that decides it. */
  worseLabel(change: Cost): string | undefined {
    const parts = change.slice(1, -1);
    const at = parts.findIndex((part) => part !== 0);
    return (parts[at] ?? 0) > 0 ? this.labels[Math.floor(at / 2) % this.labels.length]?.key : undefined;
  }

  /** The part of a cost that counts the pairs of votes in one domain, for each label. */
  sharedVotes(cost: Cost): Cost {
    return this.labels.map((_, at) => cost[1 + 2 * (this.labels.length + at)] ?? 0);
  }

  /**
   * True if the move makes the loss of a domain fatal, for the quorum or for the data. Balancing makes no such move, even
   * if it lowers the cost, unless a rule of the operator demands it. One more vote in a domain whose loss is fatal already
   * makes no difference.
   */
  exposesDomain(member: PlacedMember, staying: readonly PlacedMember[], to: HostId): boolean {
    const costOn = this.ofAdding(member.role, staying);
    const there = costOn(to);
    const change = addCosts(there, costOn(member.hostId), -1);
    const first = change.findIndex((part) => part !== 0);
    const isForRule = first === 0 || this.labels[Math.floor((first - 1) / 2)]?.isRule === true;
    if (isForRule && signOf(change) < 0) return false;
    return this.sharedVotes(there).some(
      (votes, at) => (change[2 + 2 * at] ?? 0) > 0 || ((change[1 + 2 * at] ?? 0) > 0 && votes === this.#votesMax),
    );
  }
}

/** The part of a cost that concerns mandatory rules and failures, which is everything except the rule `leader=`. */
export function safetyOf(cost: Cost): Cost {
  return cost.slice(0, -1);
}

/** Returns `a + factor * b`. */
export function addCosts(a: Cost, b: Cost, factor = 1): Cost {
  return a.map((part, at) => part + factor * (b[at] ?? 0));
}

/** Negative if this change of a cost is an improvement, positive if it is a deterioration, and otherwise 0. */
export function signOf(change: Cost): number {
  return change.find((part) => part !== 0) ?? 0;
}

/** Compares two lists of numbers lexicographically, for sorting in ascending order. */
export function compareLexicographically(a: readonly number[], b: readonly number[]): number {
  for (let i = 0; i < a.length; i++) {
    const difference = (a[i] ?? 0) - (b[i] ?? 0);
    if (difference !== 0) return difference;
  }
  return 0;
}

/** Returns the voters and witnesses that are neither lost nor `leaving`. A new member should avoid their domains. */
export function stayingMembers<Member extends PlacedMember & { readonly lost?: boolean }>(
  members: readonly Member[],
  leaving?: Member,
): Member[] {
  return members.filter((m) => m !== leaving && m.role !== "nonVoting" && m.lost !== true);
}
