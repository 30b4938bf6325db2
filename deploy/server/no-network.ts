/** The transport of a host whose shards have no other members. It binds no port, and reaches nobody. */
import type { TransportFactory } from "../../nodehost/index.js";
import { OpError } from "../../shared/errors.js";

/**
 * Returns a factory for a Raft transport that binds no port and reaches nobody, for `factories.transport`. The host
 * opens its log immediately, and starts its replicas when `ready` has resolved.
 */
export const createNoNetworkTransportFactory =
  (ready?: Promise<unknown>): TransportFactory =>
  ({ advertiseAddress = "" }) => ({
    start: async () => {
      await ready;
      return { raftAddress: advertiseAddress };
    },
    send: () => {},
    beat: () => {},
    pulse: () => {},
    flush: () => {},
    hostAt: () => undefined,
    sendSnapshot: async (target) => {
      throw new OpError("DL_ERR_UNREACHABLE", `${target}: a deployment of one process has no Raft port`);
    },
    stats: () => ({
      connections: 0,
      messagesSent: 0,
      messagesDropped: 0,
      messagesReceived: 0,
      bytesSent: 0,
      snapshotsSent: 0,
      snapshotsReceived: 0,
    }),
    close: async () => {},
  });
