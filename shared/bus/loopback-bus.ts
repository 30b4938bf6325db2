/**
 * A bus without a broker, for a master and a host in one process. The master and the host share one instance of the
 * bus. As with a broker, messages arrive in order, in a later turn of the event loop. A message is also delivered to
 * the subscriptions of its own sender.
 */
import { LIMITS } from "../limits.js";
import { BusCore, type BusCoreOptions } from "./bus-core.js";
import type { Bus } from "./port.js";
import { subjectMatches } from "./subjects.js";

/** The bus is connected immediately, and stays so until it is closed. */
export function createLoopbackBus(env: BusCoreOptions["env"]): Bus {
  const patterns = new Map<number, string>();
  const core = new BusCore({ env, onClose: async () => patterns.clear() });
  const deliver = (subject: string, reply: string | undefined, frame: Uint8Array): void => {
    const matching = [...patterns].filter(([, pattern]) => subjectMatches(pattern, subject));
    for (const [sid] of matching) core.receive({ sid, subject, reply, frame });
    if (matching.length === 0 && reply !== undefined) core.noResponders(reply);
  };
  core.linkUp({
    frameBytesMax: LIMITS.busPayloadBytesMax,
    send: (subject, reply, frame) => void env.timers.soon(() => deliver(subject, reply, frame)),
    subscribe: (sid, pattern) => void patterns.set(sid, pattern),
    unsubscribe: (sid) => void patterns.delete(sid),
    flush: (done) => void env.timers.soon(done),
  });
  return core;
}
