/** The pause of clients. Unlike the timers of an Env, it keeps the process alive, because a call is waiting. */
import { pause as pauseOn, type TimerHandle } from "../../env/env.js";

function after(ms: number, call: () => void): TimerHandle {
  const timer = setTimeout(call, ms);
  return { cancel: () => clearTimeout(timer) };
}

/** Resolves after `ms` milliseconds, or when aborted. */
export function pause(ms: number, signal?: AbortSignal): Promise<void> {
  return pauseOn({ after }, ms, signal);
}
