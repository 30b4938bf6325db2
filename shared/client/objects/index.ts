/** Exports of this folder: the client of replicated objects. */
export { type ConnectOptions, connect } from "./keyspace-client.js";
export type { FeedClient, ObjectClient } from "./object-client.js";
