/** Exports of this folder: codecs for control messages, and the gRPC services. Other code must not import proto/gen. */
export type { Received, Sent } from "#gen/drumline.js";
export * from "./calls.js";
export * from "./deployment-codec.js";
export {
  decodeDiscoverReply,
  decodeDiscoverRequest,
  encodeDiscoverReply,
  encodeDiscoverRequest,
} from "./discover-codec.js";
export * from "./grpc.js";
export {
  decodeHostLimits,
  encodeHostLimits,
  limitChangesFromWire,
  limitChangesToWire,
  limitsFromWire,
} from "./limits-codec.js";
export { membershipFromWire, membershipToWire } from "./membership-codec.js";
export { messages, toPlain } from "./plain.js";
export {
  decodeRegistryRequest,
  decodeRegistryView,
  encodeRegistryRequest,
  encodeRegistryView,
  presenceFromWire,
  presenceQueryFromWire,
  presenceToWire,
  registryChangeFromWire,
  registryChangeToWire,
} from "./registry-codec.js";
export {
  decodeHostDelta,
  decodeNodeHostInfo,
  decodeNodeHostInfoInSteps,
  encodeHostDelta,
  encodeNodeHostInfo,
  hostIdOfDeltaReport,
  hostIdOfReport,
  nodeHostInfoFromWire,
  nodeHostInfoToWire,
} from "./report-codec.js";
export {
  decodeHostRequest,
  decodeHostResult,
  decodeReportReply,
  encodeHostRequest,
  encodeHostResult,
  encodeReportReply,
} from "./request-codec.js";
