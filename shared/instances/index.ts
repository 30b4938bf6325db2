/** Exports of this folder: several instances of a program on one machine, each in a process of its own. */
export { type ChildHandle, type ChildListener, type StartChild, startChild } from "./child.js";
export { waitForParentConnection } from "./parent.js";
export {
  checkNoDataBeyondInstanceCount,
  highestInstanceWithData,
  instanceAddress,
  instanceCountForCores,
  instanceCountForMachine,
  instanceDirectory,
  instanceLabels,
  instancePort,
} from "./place.js";
export { InstanceSupervisor } from "./supervisor.js";
