/** Public interface of master/loop: a running master and its operations. */
export { LOOP_STEPS, type LoopStep } from "./leader-loop.js";
export { Master, type MasterOptions } from "./master.js";
export { checkSchedules, type ScheduleOptions, Schedules } from "./schedules.js";
export type { ScrubProgress } from "./scrub.js";
