/** Exports for hosts, which forward calls to other hosts. Programs use index.ts. */

export { ASK_MS, askHost, RELAY_MS } from "./hosts/ask-host.js";
export { SilenceError } from "./hosts/call-stream.js";
export { Connection } from "./hosts/connection.js";
export { checkUint, DEFAULT_TIMEOUT_MS, GRACE_MS, HostLink, limitOf } from "./hosts/host-link.js";
export { HostOrder } from "./hosts/host-order.js";
export { Newest } from "./hosts/newest.js";
export { canRetryOnAnotherHost, isOfShard } from "./hosts/retry.js";
