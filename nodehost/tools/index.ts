/** Tools for the data directories of stopped hosts: recovery after a loss of quorum, and inspection. */
export {
  type CheckDiskOptions,
  type CheckDiskReport,
  checkDisk,
  type DiskMeasurement,
  type DiskVerdict,
} from "./checkdisk.js";
export { exportedIds, type ImportOptions, importSnapshot } from "./import.js";
export { type InspectedReplica, type Inspection, inspectData } from "./inspect.js";
export type { DataOptions } from "./open-data.js";
export {
  describeSurvivor,
  type ReconfigureOptions,
  type ReconfigureReport,
  reconfigureShard,
  type SurvivorOptions,
} from "./reconfigure.js";
export { type ShrinkOptions, type ShrinkReport, shrinkToSurvivors } from "./shrink.js";
