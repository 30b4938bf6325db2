/** Limits and timeouts of a transport. Values that are shared with other modules come from shared/limits.ts. */

import { LIMITS } from "../../shared/limits.js";
import { backoffMs } from "../../shared/retries/backoff.js";

/** The buffer sizes, connection counts and timeouts of the transport between hosts. */
export interface TransportLimits {
  /** Maximum unsent bytes per peer. Further messages are dropped. */
  readonly sendBufferBytesMax: number;
  /** Maximum unsent bytes per peer while the connection is still being opened. */
  readonly connectBufferBytesMax: number;
  readonly frameBytesMax: number;
  readonly snapshotChunkBytes: number;
  readonly snapshotStreamsOutMax: number;
  readonly snapshotStreamsInMax: number;
  /** Maximum number of accepted connections. */
  readonly connectionsInMax: number;
  /** Timeout for connecting and both hellos together. */
  readonly connectTimeoutMs: number;
  /**
   * The initial backoff between attempts to connect. The backoff doubles up to `reconnectMaxMs`, and each delay is
   * shortened by a random amount of up to half.
   */
  readonly reconnectMinMs: number;
  readonly reconnectMaxMs: number;
  /** A receiver sends an acknowledgement this long after bytes arrive. */
  readonly ackDelayMs: number;
  /** A sender breaks a connection whose bytes are not acknowledged within this time. */
  readonly ackTimeoutMs: number;
  /** A snapshot stream is aborted if it makes no progress for this long. */
  readonly snapshotStallMs: number;
  /** A refused connection stays open this long, so that the refusal can arrive. */
  readonly lingerMs: number;
}

export const DEFAULT_TRANSPORT_LIMITS: TransportLimits = {
  sendBufferBytesMax: LIMITS.sendBufferBytesMax,
  connectBufferBytesMax: 4 * 1024 * 1024,
  frameBytesMax: LIMITS.frameBytesMax,
  snapshotChunkBytes: LIMITS.snapshotChunkBytes,
  snapshotStreamsOutMax: LIMITS.snapshotStreamsOutMax,
  snapshotStreamsInMax: LIMITS.snapshotStreamsInMax,
  connectionsInMax: 4096,
  connectTimeoutMs: 2000,
  reconnectMinMs: 50,
  reconnectMaxMs: 1000,
  ackDelayMs: 500,
  ackTimeoutMs: 5000,
  snapshotStallMs: 30_000,
  lingerMs: 1000,
};

/** Backoff after failure number `failures`, counted from 0. `jitter` is uniform in [0, 1). */
export function reconnectDelayMs(limits: TransportLimits, failures: number, jitter: number): number {
  const full = backoffMs(limits.reconnectMinMs, limits.reconnectMaxMs, failures);
  return full * (0.5 + jitter / 2);
}
