/** Exports of this folder: the client of replicated objects. */
export { type ConnectOptions, connect, ObjectClient } from "./connect.js";
