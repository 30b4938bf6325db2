/**
 * Runs in each host of the chaos run before the program. It shortens the time limit of commands, and moves the wall
 * clock of this process by the milliseconds in the file `clock` of its working directory.
 */
import { readFileSync } from "node:fs";
import { LIMITS } from "../../../../shared/limits.js";

const POLL_MS = 200;

Object.assign(LIMITS, { objectCommandMs: 2_000 });

const { now } = Date;
let offsetMs = 0;
const readOffset = (): void => {
  offsetMs = Number(readFileSync("clock", "utf8"));
};
readOffset();
setInterval(readOffset, POLL_MS).unref();
Date.now = () => now() + offsetMs;
