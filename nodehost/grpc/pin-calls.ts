/**
 * The gRPC methods with which masters back up the shards of a keyspace at one point in time. PinState captures the
 * state of a replica and keeps it (a "pin"). Later, ExportPinned writes that state to a directory, or StreamExport
 * sends it.
 *
 * Invariant: a pin is released when its PinState call ends, so a master that dies leaves no pin behind. A pin is also
 * released when its shard is pinned again, because a master that is frozen or cut off keeps its call open.
 */
import { OpError } from "../../shared/errors.js";
import type { ShardId } from "../../shared/types/ids.js";
import type { GrpcHandlers, NODE_HOST_SERVICE } from "../../shared/wire/index.js";
import type { HostCalls } from "../api/host-calls.js";
import type { PinnedReplicaState } from "../api/transfers/exporter.js";
import { toRemoteCallOptions } from "./local-calls.js";
import { throwUnlessObjectShard } from "./object-service.js";

type PinHandlers = Pick<GrpcHandlers<typeof NODE_HOST_SERVICE>, "pinState" | "exportPinned" | "streamExport">;

/** Creates the handlers of the gRPC methods that capture ("pin") a replica's state for a backup, and export it. */
export function createBackupPinHandlers(host: HostCalls): PinHandlers {
  const pins = new Map<ShardId, PinnedReplicaState>();
  const take = (shardId: ShardId, index: number): PinnedReplicaState => {
    const pin = pins.get(shardId);
    if (pin?.index !== index) {
      const why = "the host was restarted, or another backup has begun";
      throw new OpError("DL_ERR_REJECTED", `the state of shard ${shardId} at index ${index} is gone: ${why}`);
    }
    pins.delete(shardId);
    return pin;
  };
  return {
    async *pinState({ shardId, timeoutMs }, { signal }) {
      // Only shards of objects can be pinned. A pin is a prepared snapshot, and an ordinary snapshot may be prepared
      // while the pin exists. The objects' state machine supports two at a time, but a custom one need not.
      throwUnlessObjectShard(host, shardId);
      await pins.get(shardId)?.close();
      const pin = await host.pinState(shardId, toRemoteCallOptions(timeoutMs, { signal }));
      pins.set(shardId, pin);
      try {
        yield { index: pin.index };
        if (!signal.aborted) await new Promise((resolve) => signal.addEventListener("abort", resolve, { once: true }));
      } finally {
        if (pins.get(shardId) === pin) pins.delete(shardId);
        await pin.close();
      }
    },
    async exportPinned({ shardId, index, exportPath }) {
      await take(shardId, index).exportTo(exportPath);
      return {};
    },
    async *streamExport({ shardId, pinnedIndex, stale }) {
      yield* pinnedIndex === 0 ? host.streamExport(shardId, stale) : take(shardId, pinnedIndex).stream();
    },
  };
}
