/** Exports of this folder: several instances of a program on one machine, each in a process of its own. */
export { type Child, type ChildListener, type StartChild, startChild } from "./child.js";
export { awaitParent } from "./parent.js";
export {
  checkNoInstanceDropped,
  highestInstanceWithData,
  instanceAddress,
  instanceDirectory,
  instanceLabels,
  instancePort,
  instancesForCores,
  instancesForMachine,
} from "./place.js";
export { Supervisor } from "./supervisor.js";
