/**
 * Shows hosts in tables and texts: by their label `name`, or by the first 8 characters of their id. Every command
 * accepts both.
 */
import { MASTER_SERVICE } from "../../shared/wire/index.js";
import type { AdminClient } from "./admin-client.js";
import { escaped } from "./escape.js";

const HOST_ID = /\b([0-9a-f]{8})(-[0-9a-f]{4}){3}-[0-9a-f]{12}\b/g;

/** Replaces the host ids in a text. */
export type HostNames = (text: string) => string;

interface NamedHost {
  readonly hostId?: string | null;
  readonly labels?: Readonly<Record<string, string>> | null;
}

export function namesOf(hosts: readonly NamedHost[]): HostNames {
  const names = new Map(hosts.map(({ hostId, labels }) => [hostId, labels?.["name"] ?? ""]));
  return (text) => text.replace(HOST_ID, (id: string, begin: string) => names.get(id) || begin);
}

/**
 * For sentences: replaces the ids of hosts that have a name of their own. Other ids stay whole, as does that of a host
 * whose name another one has too, for example the host that it has replaced.
 */
export function uniqueNamesOf(hosts: readonly NamedHost[]): HostNames {
  const counts = new Map<string | undefined, number>();
  for (const { labels } of hosts) counts.set(labels?.["name"], (counts.get(labels?.["name"]) ?? 0) + 1);
  const unique = hosts.filter(({ labels }) => counts.get(labels?.["name"]) === 1);
  const names = new Map(unique.map(({ hostId, labels }) => [hostId, escaped(labels?.["name"] ?? "")]));
  return (text) => text.replace(HOST_ID, (id: string) => names.get(id) || id);
}

export function hasHostId(text: string): boolean {
  return text.search(HOST_ID) >= 0;
}

export async function hostNames(admin: AdminClient): Promise<HostNames> {
  return namesOf((await admin.call(MASTER_SERVICE.listHosts, {})).hosts);
}
