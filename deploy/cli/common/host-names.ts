/**
 * Shows hosts in tables and texts: by their label `name`, or by the first 8 characters of their id. Every command
 * accepts either form as an argument.
 */

import type { MasterClient } from "../../../shared/client/index.js";
import { escapeControlChars } from "./escape.js";
import type { Output } from "./output.js";

const HOST_ID = /\b([0-9a-f]{8})(-[0-9a-f]{4}){3}-[0-9a-f]{12}\b/g;

/** A function that replaces the host ids in a string by host names. */
export type HostIdToNameReplacer = (text: string) => string;

interface NamedHost {
  readonly hostId?: string | null;
  readonly labels?: Readonly<Record<string, string>> | null;
}

/** Returns a replacer that shows each host by its name, or by the first 8 characters of its id if it has no name. */
export function createHostNameOrShortIdReplacer(hosts: readonly NamedHost[]): HostIdToNameReplacer {
  const names = new Map(hosts.map(({ hostId, labels }) => [hostId, labels?.["name"] ?? ""]));
  return (text) => text.replace(HOST_ID, (id: string, begin: string) => names.get(id) || begin);
}

/**
 * Returns a replacer for use in sentences. It replaces a host's id only if the host has a unique name, and leaves other
 * ids in full. For example, if a new host has the same name as the lost host whose place it took, both are shown by id.
 */
export function createHostNameOrFullIdReplacer(hosts: readonly NamedHost[]): HostIdToNameReplacer {
  const counts = new Map<string | undefined, number>();
  for (const { labels } of hosts) counts.set(labels?.["name"], (counts.get(labels?.["name"]) ?? 0) + 1);
  const unique = hosts.filter(({ labels }) => counts.get(labels?.["name"]) === 1);
  const names = new Map(unique.map(({ hostId, labels }) => [hostId, escapeControlChars(labels?.["name"] ?? "")]));
  return (text) => text.replace(HOST_ID, (id: string) => names.get(id) || id);
}

/**
 * Makes `output` print host names instead of ids. It fetches the names from the masters once, and prints ids if they do
 * not answer.
 */
export function enableHostNames(output: Output, admin: MasterClient): void {
  let isKnown = false;
  output.learnNames = async (answer) => {
    if (isKnown || JSON.stringify(answer).search(HOST_ID) < 0) return;
    isKnown = true;
    output.named = createHostNameOrFullIdReplacer(await admin.hosts().catch(() => []));
  };
}

/** Fetches the hosts from the masters, and returns the replacer of `createHostNameOrShortIdReplacer` for them. */
export async function fetchHostNameOrShortIdReplacer(admin: MasterClient): Promise<HostIdToNameReplacer> {
  return createHostNameOrShortIdReplacer(await admin.hosts());
}
