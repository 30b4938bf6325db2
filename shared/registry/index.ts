/** The public API of the registry, of which hosts and clients keep a local copy. */
export { type KnownLeader, RegistryTable } from "./registry-table.js";
