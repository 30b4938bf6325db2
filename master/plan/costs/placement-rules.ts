/**
 * Placement rules of a shard, as operators write them. They follow the tag grammar of the zongzi project. The prefix
 * `placement:` is optional.
 *
 *   vary=zone        spreads the voters over the values of this label. Two voters share a value only if no other value
 *                    has a host for them.
 *   vary=zone!       like `vary=zone`, but strict: the shard goes without a voter rather than have two voters with the
 *                    same value. If there are several `vary` rules, the first has priority.
 *   member=3;disk=ssd;gpu       voters (as many as the spec says) only on hosts with label disk=ssd and a label gpu.
 *   replica:read=2;class=read   two non-voting members on hosts with class=read. A member counts for one group only.
 *   cover=rack=r1    a non-voting member on every host that matches and has no other member.
 *   leader=zone=a    prefers a leader on a host that matches.
 *   balance=off      balancing moves neither replicas nor leaders, because the operator's own program moves them.
 *                    Repairs and drains continue.
 *   balance=planner  like `balance=off`, and the operator's planner module decides (admin/planner-moves.ts).
 *
 * A host that is reserved for a label, such as `pool=big`, takes only shards that have this filter in one of their rules.
 * Such a shard may have any of its members there.
 *
 * The planner ignores rules that cannot be parsed, so the admin API must check them first.
 */

import { sumOf } from "../../../shared/collections/sum.js";
import { pluralize } from "../../../shared/text/count.js";
import type { HostRecord, ShardSpec } from "../../db/index.js";

/** A condition on one label of a host, such as `disk=ssd` or `gpu`. */
export interface HostFilter {
  readonly key: string;
  /** The value that the label must have. If undefined, the label must exist but may have any value. */
  readonly value: string | undefined;
}

/** A `vary` rule, which spreads voters over the values of the label `key`. If `strict`, no two may share a value. */
export interface VaryRule {
  readonly key: string;
  readonly strict: boolean;
}

/** A `replica:` rule, which asks for `count` non-voting members on hosts that match the filters. */
export interface NonVoterGroupRule {
  readonly name: string;
  readonly count: number;
  readonly filters: readonly HostFilter[];
}

type BalanceRule = "on" | "off" | "planner";

/** The parsed placement rules of one shard. The comment at the top of this file explains each rule. */
export interface PlacementRules {
  readonly vary: readonly VaryRule[];
  readonly voters: readonly HostFilter[];
  /** The number of voters that the `member` rule asks for; undefined if there is no such rule. */
  readonly members: number | undefined;
  readonly groups: readonly NonVoterGroupRule[];
  readonly cover: readonly (readonly HostFilter[])[];
  /** The filters of the `leader` rule; undefined if every voter may lead. */
  readonly leader: readonly HostFilter[] | undefined;
  /** The value of the `balance` rule; "on" if there is no such rule. */
  readonly balance: BalanceRule;
}

const GROUP = /^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$/;
const KEY = /^[^\s=;!,]{1,128}$/;
const GROUP_MAX = 64;

interface Parsed {
  readonly rules: PlacementRules;
  /** Rules that cannot be parsed, one message each. */
  readonly problems: readonly string[];
}

export function parsePlacementRules(texts: readonly string[]): Parsed {
  const rules: Building = {
    vary: [],
    voters: [],
    members: undefined,
    groups: [],
    cover: [],
    leader: undefined,
    balance: "on",
  };
  const problems: string[] = [];
  for (const text of texts) {
    const problem = parseRule(text, rules);
    if (problem !== undefined) problems.push(`rule ${JSON.stringify(text.slice(0, 100))}: ${problem}`);
  }
  return { rules, problems };
}

interface Building {
  vary: VaryRule[];
  voters: HostFilter[];
  members: number | undefined;
  groups: NonVoterGroupRule[];
  cover: (readonly HostFilter[])[];
  leader: readonly HostFilter[] | undefined;
  balance: BalanceRule;
}

function parseRule(text: string, into: Building): string | undefined {
  const rule = text.startsWith("placement:") ? text.slice("placement:".length) : text;
  const at = rule.indexOf("=");
  if (at < 0) return "expected name=…";
  const [name, rest] = [rule.slice(0, at), rule.slice(at + 1)];
  if (name === "vary") return parseVary(rest, into);
  if (name === "member") return parseMember(rest, into);
  if (name.startsWith("replica:")) return parseGroup(name.slice("replica:".length), rest, into);
  if (name === "balance") return parseBalance(rest, into);
  if (name !== "cover" && name !== "leader") return "expected vary, member, replica:<group>, cover, leader or balance";
  const filters = parseFilters(rest.split(";"));
  if (typeof filters === "string") return filters;
  if (name === "cover") into.cover.push(filters);
  else if (into.leader !== undefined) return "there is another rule for leaders";
  else into.leader = filters;
  return undefined;
}

function parseBalance(rest: string, into: Building): string | undefined {
  if (rest !== "off" && rest !== "planner") return "expected balance=off or balance=planner";
  if (into.balance !== "on") return "there is another rule for balance";
  into.balance = rest;
  return undefined;
}

/** True if the operator's planner module places the shard. */
export function usesPlannerModule({ placement }: Pick<ShardSpec, "placement">): boolean {
  return placement.includes("balance=planner") || placement.includes("placement:balance=planner");
}

function parseVary(rest: string, into: Building): string | undefined {
  const strict = rest.endsWith("!");
  const key = strict ? rest.slice(0, -1) : rest;
  if (!KEY.test(key)) return `${JSON.stringify(key)} is not a valid label`;
  if (into.vary.some((rule) => rule.key === key)) return `label ${key} is named twice`;
  into.vary.push({ key, strict });
  return undefined;
}

function parseMember(rest: string, into: Building): string | undefined {
  const [count = "", ...words] = rest.split(";");
  if (into.members !== undefined) return "there is another rule for members";
  if (!/^[1-9]\d?$/.test(count)) return `${JSON.stringify(count)} is not a valid number of voters`;
  const filters = parseFilters(words);
  if (typeof filters === "string") return filters;
  into.members = Number(count);
  into.voters.push(...filters);
  return undefined;
}

function parseGroup(name: string, rest: string, into: Building): string | undefined {
  const [count = "", ...words] = rest.split(";");
  if (!GROUP.test(name) || name === "member") return `${JSON.stringify(name)} is not a valid group name`;
  if (into.groups.some((group) => group.name === name)) return `group ${name} occurs twice`;
  if (!/^[1-9]\d?$/.test(count) || Number(count) > GROUP_MAX) return `expected 1 to ${GROUP_MAX} members`;
  const filters = parseFilters(words);
  if (typeof filters === "string") return filters;
  into.groups.push({ name, count: Number(count), filters });
  return undefined;
}

function parseFilters(words: readonly string[]): HostFilter[] | string {
  const filters: HostFilter[] = [];
  for (const word of words) {
    const at = word.indexOf("=");
    const key = at < 0 ? word : word.slice(0, at);
    if (!KEY.test(key)) return `${JSON.stringify(word)} is not a valid label`;
    filters.push({ key, value: at < 0 ? undefined : word.slice(at + 1) });
  }
  return filters;
}

/** True if the host matches all filters. `region` works like a label, unless the host has a label of that name. */
export function matchesHostFilters(host: HostRecord, filters: readonly HostFilter[]): boolean {
  return filters.every(({ key, value }) => {
    const has = hostLabelValue(host, key);
    return has !== undefined && (value === undefined || has === value);
  });
}

/** True if the host is reserved for a label that the rules do not name. A filter without a value names no label. */
export function isReservedForOthers(host: Pick<HostRecord, "reserved"> | undefined, rules: PlacementRules): boolean {
  if (host?.reserved === undefined) return false;
  return !hostFiltersOf(rules).some(({ key, value }) => value !== undefined && `${key}=${value}` === host.reserved);
}

function hostFiltersOf({ voters, groups, cover, leader = [] }: PlacementRules): HostFilter[] {
  return [...voters, ...groups.flatMap((group) => group.filters), ...cover.flat(), ...leader];
}

/**
 * Returns the value of the host's label. If the key is `region` and the host has no such label, returns the host's
 * region, if it has one.
 */
export function hostLabelValue(host: HostRecord, key: string): string | undefined {
  if (Object.hasOwn(host.labels, key)) return host.labels[key];
  return key === "region" && host.region !== "" ? host.region : undefined;
}

/** Formats host filters as they are written in a rule, such as `disk=ssd;gpu`. */
export function formatHostFilters(filters: readonly HostFilter[]): string {
  return filters.map(({ key, value }) => (value === undefined ? key : `${key}=${value}`)).join(";");
}

/**
 * Returns why the spec's placement rules are invalid or contradict its member counts, or undefined if they are fine.
 */
export function findPlacementRulesProblem(
  spec: Pick<ShardSpec, "voters" | "nonVotings" | "placement">,
): string | undefined {
  const { rules, problems } = parsePlacementRules(spec.placement);
  if (problems.length > 0) return problems[0];
  const { members, groups } = rules;
  if (members !== undefined && members !== spec.voters) {
    return `a rule requires ${pluralize(members, "member")}, the shard has ${pluralize(spec.voters, "voter")}`;
  }
  const grouped = sumOf(groups, (group) => group.count);
  if (groups.length > 0 && spec.nonVotings !== 0 && spec.nonVotings !== grouped) {
    return `the groups have ${pluralize(grouped, "member")}, expected ${spec.nonVotings} as non-voting members are wanted`;
  }
  return undefined;
}

/** Warns of each rule that no host can satisfy, which is often a typing mistake. Such hosts may still join later. */
export function unmatchedRuleWarnings(placement: readonly string[], hosts: Iterable<HostRecord>): string[] {
  const inUse = placement.length === 0 ? [] : [...hosts].filter(({ removed }) => !removed);
  const allRules = parsePlacementRules(placement).rules;
  return placement.flatMap((text) => {
    const { rules } = parsePlacementRules([text]);
    const filters = [...rules.vary.map(({ key }) => ({ key, value: undefined })), ...hostFiltersOf(rules)];
    const matching = inUse.filter((host) => matchesHostFilters(host, filters));
    if (filters.length === 0 || matching.some((host) => !isReservedForOthers(host, allRules))) return [];
    const [some] = matching;
    if (some !== undefined)
      return [`warning: the rule ${text} matches only reserved hosts: name their label, such as ${some.reserved}`];
    return [`warning: the rule ${text} matches no host, because none has ${formatHostFilters(filters)}`];
  });
}
