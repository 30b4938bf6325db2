/** Runs several hosts of an application on one machine, each in a process of its own, so that they use all cores. */
import type { Logger } from "../../shared/env/env.js";
import { warnIfHeapsExceedMemory } from "../../shared/env/heap.js";
import { createRealEnv } from "../../shared/env/real-env.js";
import { OpError } from "../../shared/errors.js";
import { invalidConfig } from "../../shared/input/arguments.js";
import { either, NUMBER, OBJECT, OptionTable, oneOf, rule } from "../../shared/input/option-table.js";
import { InstanceSupervisor, instanceCountForCores, startChild } from "../../shared/instances/index.js";

const OPTIONS = new OptionTable<InstancesOptions>(
  { module: rule("a URL", (url) => url instanceof URL), count: either(NUMBER, oneOf("auto")), logger: OBJECT },
  { error: invalidConfig },
);

/** Name of the function that the application's module exports. */
export const INSTANCE_START_FUNCTION_NAME = "start";

const COUNT_MAX = 256;
const PROGRAM = new URL("./program.js", import.meta.url);
const CLOSE_MS = 60_000;
/**
 * Interval of a dummy timer that keeps the process alive while no instance runs. The timers of `Env` do not keep the
 * process alive.
 */
const KEEP_ALIVE_MS = 2 ** 30;

/** The options of `startInstances`: the module to run, and the number of processes. */
export interface InstancesOptions {
  /**
   * Module of the application. Each process loads it and calls its export `start` with an `Instance`. The function
   * returns something with a method `close`, usually the NodeHost that `instance.openHost` opens.
   */
  readonly module: URL;
  /**
   * Number of instances, at least 1. "auto" (default) starts one instance per core, but leaves one core free on a
   * machine with three or more cores. For example, 2 cores get 2 instances, and 8 cores get 7.
   */
  readonly count?: number | "auto";
  /** Logs restarts. Default: no log. Errors of `start` go to stderr. */
  readonly logger?: Logger;
}

/** Return value of the `start` function of the module. A NodeHost has this form. */
export interface RunningInstance {
  /** Moves leaderships to other hosts. Called before `close`, if there is such a method. */
  drain?(options: { readonly timeoutMs: number }): Promise<unknown>;
  /** Called when the instance must stop. */
  close(): Promise<unknown>;
}

/** The processes ("instances") that `startInstances` has started, each of which runs one host of the application. */
export interface Instances {
  /** Number of instances. */
  readonly count: number;
  /**
   * Resolves when all instances are ready for the first time. Rejects if all instances failed before any instance was
   * ready. In that case, no instance is restarted.
   */
  readonly ready: Promise<void>;
  /** Shuts all instances down gracefully, and kills those that take longer than a minute. */
  close(): Promise<void>;
}

/**
 * Starts the instances. An instance that exits is restarted, after a pause that grows with each failure. The instances
 * shut down gracefully when this process exits. Throws DL_ERR_INVALID_CONFIG.
 */
export function startInstances(options: InstancesOptions): Instances {
  OPTIONS.require("startInstances", options);
  const { module, count: wanted = "auto", logger } = options;
  const count = wanted === "auto" ? instanceCountForCores() : wanted;
  if (!Number.isSafeInteger(count) || count < 1 || count > COUNT_MAX) {
    throw new OpError(
      "DL_ERR_INVALID_CONFIG",
      `count is ${count}, expected "auto" or an integer from 1 to ${COUNT_MAX}`,
    );
  }
  const env = createRealEnv(logger === undefined ? {} : { logger });
  warnIfHeapsExceedMemory(count, env.logger);
  const supervisor = new InstanceSupervisor({
    count,
    data: module.href,
    env,
    startChild: (instance, listener) => startChild(PROGRAM, instance, listener, count),
  });
  const keepAlive = setInterval(() => {}, KEEP_ALIVE_MS);
  const release = (): void => clearInterval(keepAlive);
  supervisor.ready.catch(release);
  const close = async (): Promise<void> => {
    await supervisor.stop(CLOSE_MS);
    release();
  };
  return { count, ready: supervisor.ready, close };
}
