/** Exports of this folder: TLS, roles and memory limits for gRPC servers and clients. */
export { GrpcServerLimiter } from "./call-limits.js";
export { Access, type ClientAccess, type ClientTls, clientEnvOf, type OwnHost } from "./client.js";
export { openChannel } from "./grpc-channel.js";
export { GrpcClient } from "./grpc-client.js";
export { type HttpServer, isAllowedHostName, listen } from "./http.js";
export type { ApiNetwork, CallsDuplex, HostChannel } from "./port.js";
export { portWarning } from "./port-warning.js";
export {
  type AuthorizedRequest,
  CALLER_KEY,
  copyCaller,
  demandRole,
  Guard,
  type RoleTable,
  UnknownCaller,
} from "./server.js";
