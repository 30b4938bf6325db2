/**
 * Handles a full log disk, apart from refusing proposals: reports it once in the log and as a metric, and ignores
 * entries from leaders on other hosts if they would use up the space reserved for terms and votes.
 */
import type { Gauge, Logger, Metrics } from "../../../shared/env/env.js";
import { MessageType, type WireMessage } from "../../../shared/raft/message.js";
import type { WalQueue } from "../common/wal-queue.js";

/** The first entry of a leader's term is always accepted, because nothing can be committed or read without it. */
const FIRST_ENTRY_BYTES_MAX = 4096;

export interface FullDiskPorts {
  readonly wal: Pick<WalQueue, "refusesWrites" | "takesEntries">;
  readonly logger: Logger;
  readonly metrics: Metrics;
}

export class FullDisk {
  readonly #ports: FullDiskPorts;
  readonly #gauge: Gauge;
  #reportedFull = false;

  constructor(ports: FullDiskPorts) {
    this.#ports = ports;
    this.#gauge = ports.metrics.gauge("drumline_disk_full", "1 while writes are refused because the disk is full");
    this.#gauge.set(0);
  }

  /** Called on the host's tick. */
  check(isOnReserve = false): void {
    const { wal, logger } = this.#ports;
    const isFull = wal.refusesWrites || isOnReserve;
    if (isFull === this.#reportedFull) return;
    this.#reportedFull = isFull;
    this.#gauge.set(isFull ? 1 : 0);
    if (isFull)
      logger.warn({ code: "DL_ERR_DISK_FULL" }, "the disk is full: writes are refused until there is free space");
    else logger.info({}, "the disk has free space again: writes resume");
  }

  /**
   * Removes the messages that the replicas here must not receive. To their leaders these look lost, and are sent again.
   */
  admit(messages: readonly WireMessage[]): readonly WireMessage[] {
    return this.#ports.wal.takesEntries ? messages : messages.filter((message) => !bringsEntries(message));
  }
}

/** True if the message contains more than the first entry of a term. */
export function bringsEntries(message: WireMessage): boolean {
  if (message.type !== MessageType.Replicate) return false;
  const [first] = message.blocks;
  if (first === undefined) return false;
  const beginsTerm = first.term === message.term && message.prevTerm < message.term;
  return !beginsTerm || message.blocks.reduce((sum, { bytes }) => sum + bytes.length, 0) > FIRST_ENTRY_BYTES_MAX;
}
