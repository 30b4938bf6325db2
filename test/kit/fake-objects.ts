import type { HostObjectRuntime } from "../../nodehost/api/host-calls.js";
import type { ObjectCalls } from "../../shared/objects/port.js";

/** Adapts objects that only take single calls for `attachObjects`: they get the calls of a batch one by one. */
export function oneByOne(objects: ObjectCalls): HostObjectRuntime {
  return {
    call: (call, options) => objects.call(call, options),
    list: (listing, options) => objects.list(listing, options),
    watch: (shardId, query, options) => objects.watch(shardId, query, options),
    callAll(batch) {
      const { calls, timeoutMs } = batch;
      for (const [position, call] of calls.entries()) {
        const send = async () => objects.call(call, timeoutMs === undefined ? {} : { timeoutMs });
        send().then(
          (answer) => batch.answer(position, answer),
          (error: unknown) => batch.fail(position, error),
        );
      }
    },
  };
}
