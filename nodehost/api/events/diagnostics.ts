/**
 * Publishes every settled request and every event of all hosts in the process through node:diagnostics_channel, for
 * tracers and similar tools. Without subscribers, the only cost is checking a flag. Subscribers run synchronously
 * inside the engine's processing loop, so they must be fast.
 */
import { type Channel, channel } from "node:diagnostics_channel";
import type { ErrorCode } from "../../../shared/errors.js";
import type { ShardId, TimeMs } from "../../../shared/types/ids.js";
import type { HostEvent, RequestCode, RequestKind, RequestState } from "../../engine/index.js";

/**
 * The message that is published for a settled request on the channels `drumline:propose`, `drumline:read` and
 * `drumline:snapshot`. All other kinds of requests are published on `drumline:request`.
 */
export interface RequestTrace {
  readonly kind: RequestKind;
  readonly shardId: ShardId;
  /** Number of commands in a batch; 1 for other requests. */
  readonly count: number;
  readonly durationMs: TimeMs;
  readonly code: RequestCode;
  /** Undefined if the request was completed. */
  readonly error: ErrorCode | undefined;
}

const EVENTS = channel("drumline:event");
const OTHERS = channel("drumline:request");
const PROPOSALS = channel("drumline:propose");
const CHANNELS: Readonly<Partial<Record<RequestKind, Channel>>> = {
  propose: PROPOSALS,
  proposeBatch: PROPOSALS,
  readIndex: channel("drumline:read"),
  snapshot: channel("drumline:snapshot"),
};

/** Publishes a trace of the request when it settles. Must be called when the request begins. */
export function traceRequest(request: RequestState, now: () => TimeMs): void {
  const { kind, shardId, count } = request;
  const to = CHANNELS[kind] ?? OTHERS;
  if (!to.hasSubscribers) return;
  const beganMs = now();
  request.onSettled(({ code, error }) => {
    const trace: RequestTrace = { kind, shardId, count, durationMs: now() - beganMs, code, error: error?.code };
    to.publish(trace);
  });
}

/** Publishes an event on the channel `drumline:event`, which has the same events as `HostListeners`. */
export function publishDiagnosticsEvent(event: HostEvent): void {
  if (EVENTS.hasSubscribers) EVENTS.publish(event);
}
