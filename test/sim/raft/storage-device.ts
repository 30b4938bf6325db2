/**
 * The hardware below the real storage code of one node: files and checkpoint rows, with their latency, faults and
 * behavior in a crash. Created once per node; it outlives every start.
 */

import { decodeSegmentList, SEGMENT_LIST_ROW_KEY } from "../../../nodehost/logdb/wal-segments.js";
import { SimDisk, type SimFault, type SimOperation } from "../../../nodehost/testkit/files/sim-disk.js";
import type { Env } from "../../../shared/env/env.js";
import { SimCheckpointDisk, type SimCheckpointFault } from "../../kit/logdb/sim-checkpoint.js";
import type { SimNode } from "./model.js";
import type { Prng } from "./prng.js";
import { EventKind } from "./queue.js";

export class StorageDevice {
  readonly files: SimDisk;
  readonly checkpoints: SimCheckpointDisk;
  readonly #node: SimNode;
  readonly #random: Prng;
  /** Writes of the log are in progress until this time. */
  busyUntilMs = 0;

  constructor(node: SimNode, random: Prng, env: Env) {
    this.#node = node;
    this.#random = random;
    const { timers } = env;
    this.files = new SimDisk({ timers, latencyMs: (operation) => this.#latency(operation) });
    this.checkpoints = new SimCheckpointDisk({ timers, latencyMs: () => this.#small() });
  }

  /** The process dies or the power fails. */
  crash(): void {
    const r = this.#random;
    const { options, ledger } = this.#node.world;
    const random = (): number => r.float();
    this.busyUntilMs = 0;
    this.checkpoints.crash(random);
    if (r.chance(options.processDeath)) {
      this.files.kill();
      ledger.faults.add("processDeaths");
      return;
    }
    const { lostBlocks, tornBlocks, lostNames } = this.files.crash(random);
    ledger.faults.add("lostBlocks", lostBlocks);
    ledger.faults.add("tornBlocks", tornBlocks);
    ledger.faults.add("lostNames", lostNames);
  }

  /** Installs the fault hooks. Call it at each start, before the storage code opens, because a crash removes them. */
  begin(): void {
    this.files.fault = (operation) => this.#fault(operation);
    this.checkpoints.fault = () => this.#commitFault();
  }

  /** Limits the free space to `bytes` for a while. */
  fill(bytes: number, forMs: number): void {
    const { world } = this.#node;
    const { files } = this;
    if (files.capacityBytes < Number.MAX_SAFE_INTEGER) return;
    files.capacityBytes = files.usedBytes + bytes;
    world.ledger.faults.add("fullDisks");
    world.after(forMs, EventKind.Nemesis, undefined, () => this.empty());
  }

  /** Removes the space limit. */
  empty(): void {
    this.files.capacityBytes = Number.MAX_SAFE_INTEGER;
  }

  /** Number of segment files in use that were recycled. */
  reusedSegments(): number {
    const row = this.checkpoints.rows.get(SEGMENT_LIST_ROW_KEY);
    if (row === undefined) return 0;
    return decodeSegmentList(row).used.filter(({ generation }) => generation > 1).length;
  }

  #fault({ kind, path }: SimOperation): SimFault | undefined {
    const { world } = this.#node;
    const { ioErrorChance, stuckChance } = world.options;
    if (!world.faults || ioErrorChance + stuckChance === 0) return undefined;
    const r = this.#random;
    if (kind === "open" || kind === "read") {
      if (!r.chance(ioErrorChance / 4)) return undefined;
      world.ledger.faults.add("readErrors");
      return "EIO";
    }
    if (r.chance(ioErrorChance)) {
      world.ledger.faults.add(kind === "sync" ? "syncErrors" : "writeErrors");
      if (kind === "sync" && r.chance(0.7)) this.files.forget(path, () => r.float());
      return r.chance(0.5) ? "EIO" : "EIOAfter";
    }
    // Only the log has a watchdog for stuck writes. A stuck snapshot delays no acknowledgement, so nothing would end
    // it.
    if (!path.startsWith("/wal") || !r.chance(stuckChance)) return undefined;
    world.ledger.faults.add("stuckWrites");
    this.busyUntilMs = Number.POSITIVE_INFINITY;
    return "stuck";
  }

  #commitFault(): SimCheckpointFault | undefined {
    const { world } = this.#node;
    const r = this.#random;
    if (!world.faults || !r.chance(world.options.ioErrorChance + world.options.stuckChance)) return undefined;
    world.ledger.faults.add("checkpointErrors");
    return r.chance(0.5) ? "reject" : "stuck";
  }

  #latency({ kind, path }: SimOperation): number {
    const { options, faults } = this.#node.world;
    if (kind === "open" || kind === "read") {
      return faults && this.#random.chance(options.fetchPending * 0.2) ? this.#random.int(10) : 0;
    }
    if (kind !== "write" || !path.startsWith("/wal/")) return this.#small();
    if (!faults) return 1;
    const r = this.#random;
    const slow = r.chance(options.diskSlowChance) ? r.int(options.diskSlowMs) : 0;
    if (slow > 0) this.#node.world.ledger.faults.add("slowWrites");
    const delayMs = r.int(options.diskMs + 1) + slow;
    this.busyUntilMs = Math.max(this.busyUntilMs, this.#node.world.now + delayMs);
    return delayMs;
  }

  /** Latency of operations that no append waits for. */
  #small(): number {
    const { options, faults } = this.#node.world;
    return faults ? this.#random.int(1 + options.diskMs / 8) : 0;
  }
}
