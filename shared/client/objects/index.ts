/** Exports of this folder: the client of replicated objects. */
export { type ConnectOptions, connect } from "./connect.js";
export type { ObjectClient } from "./object-client.js";
