/** Tells the operator, in the log and as an event, what the masters do about a step of the hosts' clocks. */
import type { Env } from "../../shared/env/env.js";
import { errorText } from "../../shared/errors.js";
import { type ClockStep, STEP_WAIT_MS } from "../detect/index.js";
import type { Store } from "./members/store.js";

export function reportClockStep(store: Pick<Store, "commit">, env: Env, { kind, stepMs }: ClockStep): void {
  const step = `${Math.round(Math.abs(stepMs) / 1000)} s ${stepMs > 0 ? "forward" : "back"}`;
  const minutes = STEP_WAIT_MS / 60_000;
  const text = {
    held: `the clocks of the hosts stepped ${step}; objects follow in ${minutes} minutes unless they return`,
    followed: `the time of objects followed the clocks of the hosts ${step}`,
    returned: `the clocks of the hosts returned from their step of ${step}`,
  }[kind];
  const severity = kind === "returned" ? "info" : "warning";
  env.logger[kind === "returned" ? "info" : "warn"]({ stepMs: Math.round(stepMs) }, text);
  store
    .commit({ kind: "appendEvent", severity, event: `clocks.${kind}`, subject: "", text, atMs: env.wallClockMs() })
    .catch((error: unknown) => env.logger.debug({ error: errorText(error) }, "event not recorded"));
}
