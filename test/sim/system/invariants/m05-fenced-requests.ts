/**
 * M5: every request names the master's term, the host, its start and its data set. A host executes no request that is
 * meant for another one, nor one that arrives after it has executed a request of a newer master.
 */
import { textOfRequest } from "../tap.js";
import type { Invariant, Sight } from "./invariant.js";

export function m5({ system, fail }: Sight): Invariant {
  /** Highest master term executed, per data set. */
  const highest = new Map<string, number>();
  /** Highest master term executed when each request first arrived, per start of a host. */
  const cameAfter = new Map<string, number>();
  const done = new Set<string>();
  const keyOf = (number: number, { requestId }: { readonly requestId: string }): string => {
    return `${number}.${system.cluster.machine(number).host?.identity.incarnation.nonce}.${requestId}`;
  };
  return {
    onRequest: ({ request }) => {
      const { fence } = request;
      const complete = fence.masterTerm > 0 && fence.hostId !== "" && fence.incarnation > 0 && fence.dataSetId !== "";
      if (!complete) fail(`M5: ${textOfRequest(request)} has no complete fence`);
    },
    onDelivered: (number, request) => {
      const host = system.cluster.machine(number).host;
      const key = keyOf(number, request);
      if (host !== undefined && !cameAfter.has(key)) cameAfter.set(key, highest.get(host.identity.dataSetId) ?? 0);
    },
    onResult: ({ host: number, given, result }) => {
      const { host } = system.cluster.machine(number);
      if (host === undefined || !result.ok || done.has(keyOf(number, result))) return;
      done.add(keyOf(number, result));
      const { hostId, dataSetId, incarnation } = host.identity;
      const meant = given.filter(({ fence }) => {
        return fence.hostId === hostId && fence.dataSetId === dataSetId && fence.incarnation === incarnation.counter;
      });
      const texts = given.map(textOfRequest).join(" and ");
      if (meant.length === 0) fail(`M5: host ${number}, start ${incarnation.counter}, carried out ${texts}`);
      const term = Math.max(...meant.map(({ fence }) => fence.masterTerm));
      const before = Math.min(...meant.map((request) => cameAfter.get(keyOf(number, request)) ?? 0));
      if (term < before) fail(`M5: host ${number} carried out ${texts} after term ${before}`);
      highest.set(dataSetId, Math.max(term, highest.get(dataSetId) ?? 0));
    },
  };
}
