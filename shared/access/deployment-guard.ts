/**
 * Keeps a client's calls from reaching another deployment. A machine that restarts without its disk can create a new
 * deployment at the old address, with the same shard ids.
 *
 * A client names its deployment in the metadata of each call, in one of two ways:
 * - A client with a registry names exactly one deployment, because it must forget all it knows before it moves.
 * - Any other client has a `DeploymentPin`, which the successors of that deployment accept too.
 */
import {
  InterceptingCall,
  type Interceptor,
  type Metadata,
  ServerInterceptingCall,
  type ServerInterceptor,
} from "@grpc/grpc-js";
import { OpError } from "../errors.js";
import {
  type DeploymentRef,
  describeOtherDeployment,
  type KnownDeployment,
  mayBeSameDeployment,
  NO_DEPLOYMENT,
  succeedsDeployment,
} from "../types/deployment.js";
import { DEPLOYMENT_METADATA_KEY, FOUNDING_METADATA_KEY } from "../wire/calls.js";
import { errorToGrpcStatus } from "../wire/grpc-status.js";

/** The value is `deploymentId.foundingId`: the caller's in a request, and the server's in the headers of its reply. */
const PIN_METADATA_KEY = "drumline-pin";

function formatPin({ deploymentId, foundingId }: DeploymentRef): string {
  return `${deploymentId}.${foundingId}`;
}

function pinOf(metadata: Metadata): DeploymentRef | undefined {
  const [pin] = metadata.get(PIN_METADATA_KEY);
  if (pin === undefined) return undefined;
  const [deploymentId = 0, foundingId = 0] = String(pin).split(".", 2).map(Number);
  return { deploymentId, foundingId };
}

/** Makes the calls with this metadata reach only this deployment. */
export function nameDeployment(metadata: Metadata, { deploymentId, foundingId }: DeploymentRef): void {
  metadata.set(DEPLOYMENT_METADATA_KEY, String(deploymentId));
  metadata.set(FOUNDING_METADATA_KEY, String(foundingId));
}

function namedIn(metadata: Metadata): DeploymentRef {
  const [[deploymentId = 0], [foundingId = 0]] = [
    metadata.get(DEPLOYMENT_METADATA_KEY),
    metadata.get(FOUNDING_METADATA_KEY),
  ];
  return { deploymentId: Number(deploymentId), foundingId: Number(foundingId) };
}

/** Learns a client's deployment from the replies that it gets, and names that deployment in all later calls. */
export class DeploymentPin {
  #own: DeploymentRef = NO_DEPLOYMENT;

  readonly interceptor: Interceptor = (options, nextCall) =>
    new InterceptingCall(nextCall(options), {
      start: (given, _listener, next) => {
        const metadata = given.clone();
        metadata.set(PIN_METADATA_KEY, formatPin(this.#own));
        const sentWith = this.#own;
        next(metadata, {
          onReceiveMetadata: (headers, pass) => {
            // The server has checked only the pin that this call has sent.
            if (this.#own === sentWith) this.#learn(pinOf(headers) ?? NO_DEPLOYMENT);
            pass(headers);
          },
        });
      },
    });

  #learn(found: DeploymentRef): void {
    const isNews = !mayBeSameDeployment(found, this.#own) || found.foundingId > this.#own.foundingId;
    if (found.deploymentId !== 0 && isNews) this.#own = found;
  }
}

/**
 * Returns the interceptor with which a server refuses the calls that are meant for another deployment.
 *
 * A call is checked only when it begins, and a stream may stay open for good. So while `isEmpty` returns true, a server
 * that does not know its founding id yet refuses the callers who know theirs.
 */
export function refuseOtherDeployments(known: () => KnownDeployment, isEmpty = () => false): ServerInterceptor {
  const refusalOf = (meant: DeploymentRef, acceptsAncestors: boolean): string | undefined => {
    if (meant.deploymentId === 0) return undefined;
    const own = known();
    if (own.deploymentId !== 0 && !mayBeSameDeployment(own, meant))
      return acceptsAncestors && succeedsDeployment(own, meant) ? undefined : describeOtherDeployment(own, meant);
    const isUnsure = own.foundingId === 0 && meant.foundingId !== 0 && isEmpty();
    return isUnsure ? "is empty, and its masters have not told it yet to which deployment it belongs" : undefined;
  };
  return (_method, call) => {
    let pin: DeploymentRef | undefined;
    const onReceiveMetadata = (metadata: Metadata, pass: (metadata: Metadata) => void): void => {
      pin = pinOf(metadata);
      const why = refusalOf(namedIn(metadata), false) ?? refusalOf(pin ?? NO_DEPLOYMENT, true);
      if (why === undefined) pass(metadata);
      else call.sendStatus(errorToGrpcStatus(new OpError("DL_ERR_DEPLOYMENT_MISMATCH", `this process ${why}`)));
    };
    return new ServerInterceptingCall(call, {
      start: (next) => next({ onReceiveMetadata }),
      sendMetadata: (headers, next) => {
        if (pin !== undefined) headers.set(PIN_METADATA_KEY, formatPin(known()));
        next(headers);
      },
    });
  };
}
