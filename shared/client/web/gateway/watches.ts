/**
 * Serves the watches of browsers. Equal watches of one user share an upstream, which is a watch on the hosts. Different
 * users never share an upstream, because a query's answer can depend on `caller`. A slow browser skips answers.
 *
 * Invariant: the first answer of a watch is a linearizable read that has passed `authorize`. So whenever a browser
 * joins a shared upstream, the upstream is reopened for all its readers.
 *
 * The upstream is also reopened whenever a login is checked again, so that the hosts call `authorize` again. On their
 * own, the hosts repeat `authorize` during a watch only if it uses the object's state. They would not notice the loss
 * of a permission that depends on something else.
 */
import { createHash } from "node:crypto";
import { OpError } from "../../../errors.js";
import type { Message } from "../../../objects/message.js";
import type { ObjectAnswer } from "../../../objects/port.js";
import { decodeWatchAnswer } from "../../../objects/watch-codec.js";
import type { GatewayContext } from "./route.js";
import type { ServerSubscription } from "./server-subscription.js";

interface Shared {
  readonly readers: Set<ServerSubscription>;
  /**
   * Cancels the watch on the hosts. It is undefined after `dropUpstream`, until a reader wakes and opens a new watch.
   */
  upstream: AbortController | undefined;
  /** The last answer or the error of the current upstream. */
  newest: ObjectAnswer | { readonly error: unknown } | undefined;
}

/** Serves the watches of browser clients. Equal watches of one user share one watch on the hosts. */
export class GatewayWatches {
  readonly #context: GatewayContext;
  readonly #shared = new Map<string, Shared>();

  constructor(context: GatewayContext) {
    this.#context = context;
  }

  /** Sends the answers of a watched query to one browser. Resolves when the browser unsubscribes or disconnects. */
  async serve(caller: string, { type, key, name, args }: Message, outlet: ServerSubscription): Promise<void> {
    const id = createHash("sha256")
      .update(JSON.stringify([caller, type, key, name]))
      .update(args)
      .digest("base64");
    const shared = this.#shared.get(id) ?? { readers: new Set(), upstream: undefined, newest: undefined };
    this.#shared.set(id, shared);
    shared.readers.add(outlet);
    outlet.authorizeAgain = () => dropUpstream(shared);
    dropUpstream(shared);
    try {
      for (let sent: ObjectAnswer | undefined; outlet.isOpen;) {
        if (shared.upstream === undefined) void this.#read(shared, caller, { type, key, name, args });
        const { newest } = shared;
        if (newest !== undefined && "error" in newest) throw newest.error;
        if (newest === undefined || newest === sent || outlet.isBlocked) await outlet.changed();
        else {
          const { value, refusal } = newest;
          // Do not send the same answer twice. When the watch on the hosts is reopened, it begins with the current
          // answer, which the browser usually has already.
          const isKnown = sent !== undefined && sent.refusal === refusal && Buffer.compare(sent.value, value) === 0;
          sent = newest;
          if (!isKnown) outlet.send({ kind: "answer", id: outlet.id, value, refusal });
        }
      }
    } finally {
      shared.readers.delete(outlet);
      if (shared.readers.size === 0) {
        shared.upstream?.abort();
        this.#shared.delete(id);
      }
    }
  }

  async #read(shared: Shared, caller: string, query: Message): Promise<void> {
    const { route, monitor } = this.#context;
    shared.upstream = new AbortController();
    const { signal } = shared.upstream;
    const publish = (newest: Shared["newest"]): void => {
      if (signal.aborted) return;
      shared.newest = newest;
      for (const reader of shared.readers) reader.wake();
    };
    monitor.stats.upstreams += 1;
    try {
      for await (const { value, index } of route.as(caller).watch(query, signal))
        publish(decodeWatchAnswer(value, index));
      publish({ error: new OpError("DL_ERR_CLOSED") });
    } catch (error) {
      publish({ error });
    } finally {
      monitor.stats.upstreams -= 1;
    }
  }
}

/**
 * Cancels the shared watch on the hosts, so that a reader reopens it. No reader gets another answer before the new
 * watch has passed `authorize`.
 */
function dropUpstream(shared: Shared): void {
  shared.upstream?.abort();
  shared.upstream = undefined;
  shared.newest = undefined;
  for (const reader of shared.readers) reader.wake();
}
