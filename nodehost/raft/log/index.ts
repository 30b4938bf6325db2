/** Public interface of nodehost/raft/log, the in-memory log of one replica. */
export { RaftLog } from "./raft-log.js";
