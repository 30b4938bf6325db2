/**
 * Runs a command whose `authorize` uses the state.
 *
 * The executor asks on the state that the command would get. A yes is committed with the command's outcome. A no writes
 * nothing, so nothing proves its state: an earlier command of the batch may never be committed, and a deposed leader
 * may not know of an invitation. So a no reaches the caller only if a linearizable read confirms it.
 */
import type { Env } from "../../shared/env/env.js";
import { OpError } from "../../shared/errors.js";
import type { ObjectAnswer } from "../../shared/objects/port.js";
import type { CallOptions } from "../api/call-options.js";
import type { MethodCall } from "./run/executor.js";
import type { Subject } from "./run/method.js";

/** A second round follows only a change of the caller's right, so this many mean that `authorize` is erratic. */
const ROUNDS_MAX = 10;

export interface GuardedCommand {
  allows(subject: Pick<Subject, "state">): boolean;
  run(guard: MethodCall["guard"], options: CallOptions): Promise<ObjectAnswer>;
  /** Rejects if the committed state refuses the caller. */
  confirm(options: CallOptions): Promise<void>;
}

export async function runGuarded(
  options: CallOptions,
  env: Pick<Env, "now">,
  { allows, run, confirm }: GuardedCommand,
): Promise<ObjectAnswer> {
  const endMs = options.timeoutMs === undefined ? undefined : env.now() + options.timeoutMs;
  const left = (): CallOptions =>
    endMs === undefined ? options : { ...options, timeoutMs: Math.max(1, Math.ceil(endMs - env.now())) };
  let unconfirmed: OpError | undefined;
  const guard: MethodCall["guard"] = (subject) => {
    if (allows(subject)) return undefined;
    unconfirmed ??= new OpError("DL_ERR_DROPPED", `authorize kept changing its verdict during ${ROUNDS_MAX} runs`);
    return unconfirmed;
  };
  for (let round = 1; ; round++) {
    try {
      return await run(guard, left());
    } catch (error) {
      if (error !== unconfirmed || round === ROUNDS_MAX) throw error;
    }
    await confirm(left());
  }
}
