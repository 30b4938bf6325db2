/**
 * Refuses calls that are meant for another deployment. A reinstalled machine can found one at the address of a former
 * host, with the same shard ids, and without certificates nothing else tells the two apart.
 */
import { type Metadata, ServerInterceptingCall, type ServerInterceptor } from "@grpc/grpc-js";
import { OpError } from "../../shared/errors.js";
import { DEPLOYMENT_KEY, statusOf } from "../../shared/wire/index.js";
import type { HostCalls } from "../api/host-calls.js";
import { DEFAULT_DEPLOYMENT_ID } from "../datadir/host-dir.js";

/**
 * Returns a function for the deployment of a host. That is 0 while it has the default id and has had no replica, because
 * it may still adopt the id of its masters.
 */
export function deploymentOf(host: Pick<HostCalls, "identity" | "engineStats">): () => number {
  let hasJoined = false;
  return () => {
    const { deploymentId } = host.identity;
    hasJoined ||= deploymentId !== DEFAULT_DEPLOYMENT_ID || host.engineStats().replicas > 0;
    return hasJoined ? deploymentId : 0;
  };
}

export function refuseOtherDeployments(deploymentId: () => number): ServerInterceptor {
  return (_method, call) => {
    const onReceiveMetadata = (metadata: Metadata, pass: (metadata: Metadata) => void): void => {
      const [meant] = metadata.get(DEPLOYMENT_KEY);
      const own = meant === undefined ? 0 : deploymentId();
      if (own === 0 || String(own) === meant) pass(metadata);
      else {
        const what = `this host belongs to deployment ${own}, and the caller means ${String(meant).slice(0, 20)}`;
        call.sendStatus(statusOf(new OpError("DL_ERR_DEPLOYMENT_MISMATCH", what)));
      }
    };
    return new ServerInterceptingCall(call, { start: (next) => next({ onReceiveMetadata }) });
  };
}
