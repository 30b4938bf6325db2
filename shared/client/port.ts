/** Exports for hosts, which forward calls to other hosts. Programs use index.ts. */

export { ASK_MS, askHost, RELAY_MS } from "./ask-host.js";
export { SilenceError } from "./call-stream.js";
export { Connection } from "./connection.js";
export { checkUint, DEFAULT_TIMEOUT_MS, GRACE_MS, HostLink, limitOf } from "./host-link.js";
export { HostOrder } from "./host-order.js";
export { Newest } from "./newest.js";
export { isElsewhere, isOfShard } from "./retry.js";
