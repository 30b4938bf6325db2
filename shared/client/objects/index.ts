/** Exports of this folder: the client of replicated objects. */
export { type ConnectKeyspacesOptions, type ConnectOptions, connect, connectKeyspaces } from "./connect.js";
export type { FeedClient, Keyspaces, ObjectClient } from "./object-client.js";
