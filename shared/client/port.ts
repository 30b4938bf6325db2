/** Exports for hosts, which forward calls to other hosts. Programs use index.ts. */

export { askHost } from "./hosts/ask-host.js";
export { SilenceError } from "./hosts/call-stream.js";
export { Connection } from "./hosts/connection.js";
export { checkUint, createCallLimit, HostLink } from "./hosts/host-link.js";
export { HostRanking } from "./hosts/host-ranking.js";
export { LatestValueBuffer } from "./hosts/newest.js";
export { canRetryOnAnotherHost, isErrorFromReplica } from "./hosts/retry.js";
// `ASK_MS` is the timeout of `askHost`, and `RELAY_MS` is added if the request goes through another host.
export {
  CONNECT_MS as ASK_MS,
  DEFAULT_TIMEOUT_MS,
  GRACE_MS,
  HEALTHY_RESPONSE_MS as RELAY_MS,
  SILENCE_MS,
} from "./hosts/timing.js";
