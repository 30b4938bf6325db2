/** What the oracles for balance know about the layout of one shard. Like them, it shares no code with the planner. */
import type { ShardSpec } from "../../../master/db/index.js";
import type { BalanceHost } from "./balance-world.js";

export interface Layout {
  readonly voters: readonly BalanceHost[];
  readonly witnesses: readonly BalanceHost[];
  readonly nonVoters: readonly BalanceHost[];
}

export const DOMAIN_LABELS = ["machine", "zone"];

/** Whether the host matches the filter at the end of the shard's rule of this name. Undefined without such a rule. */
export function matchesRule({ placement }: ShardSpec, name: string, { labels }: BalanceHost): boolean | undefined {
  const rule = placement.find((text) => text.startsWith(`${name}=`));
  if (rule === undefined) return undefined;
  const [key = "", value] = (
    rule
      .slice(name.length + 1)
      .split(";")
      .at(-1) ?? ""
  ).split("=");
  return key in labels && (value === undefined || labels[key] === value);
}

/** True if the rules and the reservation of `to` allow the member on `from` to be on `to` instead. */
export function mayHold(spec: ShardSpec, { voters, witnesses }: Layout, from: BalanceHost, to: BalanceHost): boolean {
  if (!to.admits(spec)) return false;
  if (voters.includes(from)) return matchesRule(spec, "member", to) !== false;
  if (witnesses.includes(from)) return true;
  return matchesRule(spec, "cover", from) !== true && matchesRule(spec, "replica:read", to) !== false;
}

/** If the member on `from` were on `host`: how many votes, copies of the data and members would be near it. */
export function sharingOf({ voters, witnesses, nonVoters }: Layout, from: BalanceHost, host: BalanceHost): number[] {
  const near = (label: string, hosts: readonly BalanceHost[]): number =>
    hosts.filter((other) => other !== from && label in host.labels && other.labels[label] === host.labels[label])
      .length;
  const copies = voters.includes(from) ? voters : [];
  return [
    ...DOMAIN_LABELS.flatMap((label) => [near(label, [...voters, ...witnesses]), near(label, copies)]),
    near("machine", [...voters, ...witnesses, ...nonVoters]),
  ];
}

/** Moves the member on `from` to `to`. A non-voting member on `to` is promoted. */
export function afterMove(layout: Layout, from: BalanceHost, to: BalanceHost): Layout {
  const moved = (hosts: readonly BalanceHost[]): BalanceHost[] =>
    hosts.filter((host) => host !== to).map((host) => (host === from ? to : host));
  return { voters: moved(layout.voters), witnesses: moved(layout.witnesses), nonVoters: moved(layout.nonVoters) };
}

/** Takes away each machine and each zone in turn, and counts how often that costs the quorum, and all the data. */
export function countFatalLosses({ voters, witnesses }: Layout): { readonly quorum: number; readonly data: number } {
  const voting = [...voters, ...witnesses];
  let [quorum, data] = [0, 0];
  for (const label of DOMAIN_LABELS) {
    for (const value of new Set(voting.flatMap(({ labels }) => labels[label] ?? []))) {
      const survives = ({ labels }: BalanceHost): boolean => labels[label] !== value;
      if (2 * voting.filter(survives).length <= voting.length) quorum += 1;
      if (!voters.some(survives)) data += 1;
    }
  }
  return { quorum, data };
}
