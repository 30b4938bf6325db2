/**
 * A simulated machine for crash tests of the log: SimDisk and SimCheckpointDisk, which stop in the middle of an
 * operation or lose power together. Segments are small and their blocks are moved early, so that short runs cover every
 * phase of a log.
 */

import type { WalLogDb } from "../../../nodehost/logdb/wal-logdb.js";
import { openWalLogDb } from "../../../nodehost/logdb/wal-open.js";
import { SimDisk } from "../../../nodehost/testkit/files/sim-disk.js";
import { ManualClock } from "../manual-clock.js";
import { SimCheckpointDisk } from "./sim-checkpoint.js";

export class Machine {
  readonly disk = new SimDisk();
  readonly checkpoints = new SimCheckpointDisk();
  #clock = new ManualClock();
  #onStop: () => void = () => undefined;
  /** Resolves when the machine has stopped; never without `stopAfter`. */
  stopped: Promise<void> = new Promise(() => {});

  /** Stops in the middle of the `count`-th operation from now, of the disk or the checkpoint store. */
  stopAfter(count: number): void {
    let left = count;
    const meet = () => {
      left -= 1;
      return left === 0 ? ("stop" as const) : undefined;
    };
    this.disk.fault = meet;
    this.checkpoints.fault = meet;
    this.stopped = new Promise((resolve) => {
      this.#onStop = resolve;
    });
    this.checkpoints.onStop = () => this.#onStop();
    void this.disk.whenStopped().then(() => this.#onStop());
  }

  /** Blocks all background operations (seals, moves) at their next disk operation. */
  async halt(): Promise<void> {
    this.disk.fault = () => "stuck";
    this.checkpoints.fault = () => "stuck";
    await new Promise((resolve) => setImmediate(resolve));
  }

  /** Ends the process. Everything that it has written stays visible. */
  kill(random: () => number): void {
    this.disk.kill();
    this.checkpoints.crash(random);
    this.#clock = new ManualClock();
  }

  /** Simulates a power loss. */
  crash(random: () => number): void {
    this.disk.crash(random);
    this.checkpoints.crash(random);
    this.#clock = new ManualClock();
  }

  open(): Promise<WalLogDb> {
    return openWalLogDb({
      files: this.disk,
      walDir: "/wal",
      dataDir: "/data",
      dataSetId: "set-1",
      env: this.#clock.env,
      checkpointStore: this.checkpoints.factory,
      onFatal: (error) => {
        throw error;
      },
      segmentSizes: { firstBytes: 64 * 1024, maxBytes: 64 * 1024 },
      relocation: { above: 2, bytesPerSecond: Number.POSITIVE_INFINITY, delayMs: 0 },
      eraseAfterMs: 30,
    });
  }

  idle(): void {
    this.#clock.advance(11);
  }
}
