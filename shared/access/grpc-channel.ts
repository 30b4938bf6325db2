/** Implements HostChannel (see port.ts) with gRPC. */
import { parseHostPort } from "../input/host-port.js";
import { inEmptyContext } from "../patches/empty-context.js";
import { CALLS_STREAM_METHOD } from "../wire/calls.js";
import { callServerStreaming, callUnary, connectOrGetError } from "../wire/grpc.js";
import { canConnectOverTcp } from "./accepts-connection.js";
import type { Access } from "./access.js";
import type { DeploymentPin } from "./deployment-guard.js";
import { GrpcClient } from "./grpc-client.js";
import type { HostChannel } from "./port.js";

/** Opens a channel to a host. The channel uses gRPC, unless `access` belongs to a simulated process. */
export function openHostChannel(address: string, access: Access, pin?: DeploymentPin): HostChannel {
  if (access.network !== undefined) return access.network.open(address);
  const client = new GrpcClient(address, access, pin);
  client.idleWhenUnused();
  const ownHost = access.ownHost?.address === address ? access.ownHost : undefined;
  return {
    get isConnected() {
      return client.isConnected;
    },
    preconnect: () => void client.getChannel().getConnectivityState(true),
    connect: (timeoutMs) => connectOrGetError(client, timeoutMs),
    call: (method, request, options) => callUnary(client, method, request, options),
    stream: (method, request, options) => callServerStreaming(client, method, request, options),
    openCalls: (metadata) =>
      ownHost?.openCalls(metadata) ??
      // The stream outlives the call that opens it, so it must not join that call's trace.
      inEmptyContext(() =>
        client.makeBidiStreamRequest(
          CALLS_STREAM_METHOD.path,
          CALLS_STREAM_METHOD.requestSerialize,
          CALLS_STREAM_METHOD.responseDeserialize,
          metadata,
        ),
      ),
    watchTraffic: () => client.watchLine(),
    async probe(timeoutMs) {
      const target = parseHostPort(address);
      // A Unix socket needs no probe, because its connection closes when the host's process exits.
      if (target === undefined || !client.isConnected) return client.isConnected;
      return await canConnectOverTcp(target, timeoutMs);
    },
    close: () => client.close(),
    destroy: () => client.destroy(),
  };
}
