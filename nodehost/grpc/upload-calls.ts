/**
 * The gRPC methods with which a restore uploads an export to this host, and starts the first replica of the restored
 * shard from that export. If that shard replaces a live one, the masters then seal the old shard and activate the new.
 *
 * Invariant: a replica id is started from an export only once. The import makes the replica the only voter of its
 * shard, which would be wrong a second time, when the shard has continued without that replica. So the import is
 * refused unless this host has the data set (data directory) that the masters chose. It is also refused once the
 * replica's data has been removed from this host.
 */
import { OpError } from "../../shared/errors.js";
import { HOLDS_OBJECTS_MARKER } from "../../shared/objects/port.js";
import type { GrpcHandlers, NODE_HOST_SERVICE } from "../../shared/wire/index.js";
import type { HostCalls } from "../api/host-calls.js";
import type { App } from "../rsm/index.js";
import { toRemoteCallOptions } from "./local-calls.js";

type UploadHandlers = Pick<
  GrpcHandlers<typeof NODE_HOST_SERVICE>,
  "uploadExport" | "importUpload" | "sealShard" | "activateShard"
>;

/** Creates the handlers of the gRPC methods that upload an export to this host, and start a replica from it. */
export function createExportUploadHandlers(host: HostCalls, apps: ReadonlyMap<string, App>): UploadHandlers {
  const cleared = host.uploads.clear();
  return {
    async sealShard({ shardId, timeoutMs }, context) {
      await host.changeSeal(shardId, "seal", toRemoteCallOptions(timeoutMs, context));
      return {};
    },
    async activateShard({ shardId, timeoutMs }, context) {
      await host.changeSeal(shardId, "activate", toRemoteCallOptions(timeoutMs, context));
      return {};
    },
    async uploadExport(piece) {
      await cleared;
      await host.uploads.write(piece);
      return {};
    },
    async importUpload({ shardId, replicaId, dataSetId, app: name, holdsObjects }) {
      try {
        if (dataSetId !== host.identity.dataSetId || host.wasRemoved(shardId, replicaId)) {
          throw new OpError("DL_ERR_FENCED", `replica ${replicaId} of shard ${shardId} does not belong on this host`);
        }
        const app = apps.get(name);
        if (app === undefined) throw new OpError("DL_ERR_APP_UNKNOWN", name);
        if (HOLDS_OBJECTS_MARKER in app !== holdsObjects) {
          const what = holdsObjects ? "holds objects, but app" : "holds no objects that this version can read, but app";
          throw new OpError(
            "DL_ERR_REJECTED",
            `the backup ${what} ${name} ${holdsObjects ? "has none" : "needs them"}`,
          );
        }
        if (!host.hasNodeInfo(shardId, replicaId)) {
          const members = new Map([[replicaId, host.hostId]]);
          await host.importReplica({ from: host.uploads.directoryOf(shardId), replicaId, members });
        }
      } finally {
        await host.uploads.remove(shardId);
      }
      await host.restartReplica(shardId, replicaId, apps).catch((error: unknown) => {
        // The replica may already run, because the masters also start it as soon as the host reports its data.
        if (!(error instanceof OpError) || error.code !== "DL_ERR_SHARD_ALREADY_EXISTS") throw error;
      });
      return {};
    },
  };
}
