/** Exports of this folder: TLS, roles and memory limits for gRPC servers and clients. */

export { Access, type ClientAccess, type ClientTls, clientEnvOf, type OwnHost } from "./access.js";
export { CallLimits } from "./call-limits.js";
export { DeploymentPin, nameDeployment, refuseOtherDeployments } from "./deployment-guard.js";
export { checkLoopbackOnly, INSECURE_NOTICE } from "./exposure.js";
export { openHostChannel } from "./grpc-channel.js";
export { GrpcClient } from "./grpc-client.js";
export {
  type AuthorizedRequest,
  CALLER_METADATA_KEY,
  copyCallerMetadata,
  demandRole,
  Guard,
  type RoleTable,
  UnknownCaller,
} from "./guard.js";
export { bindHttpServer, type HttpServer, isAllowedHostName } from "./http.js";
export type { ApiNetwork, CallsDuplex, HostChannel } from "./port.js";
