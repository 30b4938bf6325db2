/** Exports for hosts, which forward calls to other hosts. Programs use index.ts. */

export { canRetryOnAnotherHost, isErrorFromReplica } from "../retries/retry.js";
export { fetchHostIdentity } from "./hosts/ask-host.js";
export { checkUint, createCallTimeLimits, HostCallSender } from "./hosts/call-sender.js";
export { SilenceError } from "./hosts/call-stream.js";
export { HostRanking } from "./hosts/host-ranking.js";
export { LatestValue } from "./hosts/latest-value.js";
export { MonitoredHostConnection } from "./hosts/monitored-connection.js";
// `ASK_MS` is the timeout of `fetchHostIdentity`, and `RELAY_MS` is added if the request goes through another host.
export {
  ANSWER_GRACE_MS,
  DEFAULT_TIMEOUT_MS,
  HEALTHY_RESPONSE_MAX_MS as RELAY_MS,
  HOST_CONNECT_TIMEOUT_MS as ASK_MS,
  HOST_SILENCE_TIMEOUT_MS,
} from "./hosts/timing.js";
