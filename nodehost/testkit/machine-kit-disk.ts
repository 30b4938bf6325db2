/**
 * Checks that an on-disk state machine follows these rules:
 * - `open` returns the index of the state machine's current state.
 * - Synced state survives a restart and a crash.
 * - After a crash during a recovery from a snapshot, the state machine either has the snapshot's whole state, or opens
 *   at a lower index and can be recovered again.
 * - `verifyData` finds no damage in what a restart or a crash leaves, and changes nothing.
 *
 * After each restart or crash, the state is compared with that of a reference state machine, which applied the same
 * entries one by one. Then the remaining commands are applied, and their results and the final hash must equal those of
 * the reference.
 */
import {
  errorTextWithSourceLine,
  type KitDisk,
  type StateMachineTestDriver,
  TestSnapshotFiles,
} from "../rsm/machine-driver.js";
import type { MachinePlace } from "../rsm/state-machine.js";

/** What `OnDiskMachineCheck` needs from `checkStateMachine`. */
export interface OnDiskMachineCheckOptions {
  readonly disk: KitDisk;
  readonly commands: readonly Uint8Array[];
  /**
   * Creates a state machine and opens it. Throws unless the machine's `open` returns an index in the range `indexes`.
   */
  readonly open: (
    place: MachinePlace,
    indexes: readonly [number, number],
  ) => Promise<{ readonly machine: StateMachineTestDriver; readonly index: number }>;
  readonly report: (check: "restart" | "crash", message: string) => void;
}

type CheckName = Parameters<OnDiskMachineCheckOptions["report"]>[0];

/** Checks that an on-disk state machine has the right state after restarts and crashes. */
export class OnDiskMachineCheck {
  readonly #parts: OnDiskMachineCheckOptions;
  /** Expected result of each command. */
  readonly #results: string[] = [];
  /** Expected state hashes after 0, 1, 2, … commands. */
  readonly #hashes: (string | undefined)[] = [];

  constructor(parts: OnDiskMachineCheckOptions) {
    this.#parts = parts;
  }

  async run(): Promise<void> {
    const { disk, open, commands } = this.#parts;
    const { machine } = await open(await disk.place(), [0, 0]);
    this.#hashes.push(await machine.hash());
    for (let at = 0; at < commands.length; at++) {
      this.#results.push(...(await machine.apply(at, at + 1, 1)));
      this.#hashes.push(await machine.hash());
    }
    await machine.close();
    await this.#restart();
    await this.#crash();
    await this.#crashInRecovery();
  }

  async #restart(): Promise<void> {
    const half = Math.floor(this.#parts.commands.length / 2);
    for (const synced of [true, false]) {
      await this.#guard("restart", `closed ${synced ? "after sync" : "without sync"}`, async (where) => {
        const place = await this.#parts.disk.place();
        const { machine } = await this.#parts.open(place, [0, 0]);
        await machine.apply(0, half, 2);
        if (synced) await machine.sync();
        await machine.close();
        await this.#reopenAndContinue("restart", { where, place, range: [synced ? half : 0, half] });
      });
    }
  }

  /**
   * Simulates a crash after each batch of updates, with a growing number of updates since the last sync, and checks the
   * reopened state machine each time.
   */
  async #crash(): Promise<void> {
    const { disk, commands } = this.#parts;
    const place = await disk.place();
    const { machine } = await this.#parts.open(place, [0, 0]);
    let synced = 0;
    let at = 0;
    for (let size = 1; at < commands.length; size = (size % 4) + 1) {
      const to = Math.min(commands.length, at + size);
      await machine.apply(at, to, size);
      at = to;
      await this.#guard("crash", `crash at ${at}, synced at ${synced}`, async (where) => {
        await this.#reopenAndContinue("crash", { where, place: await disk.crash(place), range: [synced, at] });
      });
      if (size < 3) continue;
      await machine.sync();
      synced = at;
      await this.#guard("crash", `crash after sync at ${at}`, async (where) => {
        await this.#reopenAndContinue("crash", { where, place: await disk.crash(place), range: [at, at] });
      });
    }
    await machine.close();
  }

  async #crashInRecovery(): Promise<void> {
    const { disk, open, commands } = this.#parts;
    const half = Math.floor(commands.length / 2);
    const few = Math.max(0, Math.min(3, half - 1));
    const source = await open(await disk.place(), [0, 0]);
    await source.machine.apply(0, half, 1);
    const saved = await source.machine.save(new TestSnapshotFiles(disk));
    await source.machine.close();
    const place = await disk.place();
    const { machine } = await open(place, [0, 0]);
    // Apply a few commands first, to check that the recovery replaces existing state.
    await machine.apply(0, few, 1);
    await machine.sync();
    await machine.recover(saved, 64, disk);
    const image = await disk.crash(place);
    await machine.sync();
    const done = await disk.crash(place);
    await machine.close();
    await this.#guard("crash", "crash after recovery and sync", async (where) => {
      await this.#reopenAndContinue("crash", { where, place: done, range: [half, half] });
    });
    await this.#guard("crash", "crash after recovery, before sync", async (where) => {
      const again = await open(image, [0, half]);
      if (again.index === half) await this.#compare("crash", `${where}: opened`, { machine: again.machine, at: half });
      else {
        await again.machine.recover(saved, 1000, disk);
        await again.machine.sync();
        await this.#compare("crash", `${where}: recovered again`, { machine: again.machine, at: half });
      }
      await again.machine.close();
    });
  }

  /**
   * Opens the state machine at `place`, compares its state with the expected one at its index, and applies the
   * remaining commands.
   */
  async #reopenAndContinue(
    check: CheckName,
    found: { readonly where: string; readonly place: MachinePlace; readonly range: readonly [number, number] },
  ): Promise<void> {
    const { where, place, range } = found;
    const { machine, index } = await this.#parts.open(place, range);
    await machine.verifyData();
    await this.#compare(check, where, { machine, at: index });
    const { commands, report } = this.#parts;
    const results = await machine.apply(index, commands.length, 3);
    const wrong = results.findIndex((text, i) => text !== this.#results[index + i]);
    if (wrong >= 0) {
      const expected = this.#results[index + wrong];
      report(check, `${where}: result of entry ${index + wrong + 1} is ${results[wrong]}, expected ${expected}`);
    }
    await this.#compare(check, `${where}, and further updates`, { machine, at: commands.length });
    await machine.close();
  }

  async #compare(
    check: CheckName,
    where: string,
    found: { readonly machine: StateMachineTestDriver; readonly at: number },
  ): Promise<void> {
    const hash = await found.machine.hash();
    const expected = this.#hashes[found.at];
    if (hash === expected) return;
    this.#parts.report(check, `${where}: state hash at index ${found.at} is ${hash}, expected ${expected}`);
  }

  async #guard(check: CheckName, where: string, call: (where: string) => Promise<void>): Promise<void> {
    try {
      await call(where);
    } catch (error) {
      this.#parts.report(check, `${where}: ${errorTextWithSourceLine(error)}`);
    }
  }
}
