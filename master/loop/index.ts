/** Public interface of master/loop: a running master and its operations. */
export { LEADER_LOOP_STEPS, type LeaderLoopStep } from "./leader-loop.js";
export { Master, type MasterOptions } from "./master.js";
export { checkSchedules, ScheduledJobRunner, type ScheduledJobRunnerOptions } from "./schedules.js";
export type { ScrubProgress } from "./scrubber.js";
