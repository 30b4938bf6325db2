/** Public API of the registry that hosts and clients keep. */
export { type KnownLeader, RegistryTable } from "./registry-table.js";
