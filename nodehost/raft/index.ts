/** Public interface of nodehost/raft, the pure Raft core of one replica. */

export { explainWhyCannotLeadOrFollow } from "./blocked-reason.js";
export { Raft } from "./raft.js";
export { needsWitnessProbe } from "./reconfig.js";
export type * from "./types.js";
export { decodeBlockConfigChanges } from "./validate.js";
