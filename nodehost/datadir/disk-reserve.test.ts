/** The reserve of a simulated disk that fills up, is filled by another program, or has a quota. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Files } from "../../shared/files/port.js";
import type { DiskReserveState } from "../../shared/types/disk-state.js";
import { ManualClock } from "../../test/kit/manual-clock.js";
import { SimDisk } from "../testkit/files/sim-disk.js";
import { DiskReserve, writeReleasingReserveIfFull } from "./disk-reserve.js";
import { replaceFileDurably } from "./host-dir.js";

const MIB = 1024 * 1024;

/** A disk of 64 MiB, whose reserve is 4 MiB of free space and a file of 2 MiB. */
class Host {
  readonly disk = new SimDisk();
  readonly clock = new ManualClock();
  /** Free space that the disk reports but that cannot be written, as under a quota. */
  hiddenBytes = 0;
  isLogFull = false;
  state: DiskReserveState | undefined;
  readonly files: Files = new Proxy(this.disk, {
    get: (disk, name) => {
      const freeBytes = disk.capacityBytes - disk.usedBytes + this.hiddenBytes;
      if (name === "space") return async () => ({ freeBytes, sizeBytes: 64 * MIB });
      return name === "freeBytes" ? async () => freeBytes : Reflect.get(disk, name).bind(disk);
    },
  });
  reserve = this.#newReserve();

  leave(freeMib: number): void {
    this.disk.capacityBytes = this.disk.usedBytes + freeMib * MIB;
  }

  /** Resolves to the state and the size of the reserve file in MiB. */
  async poll(freeMib?: number): Promise<[DiskReserveState | undefined, number]> {
    await this.disk.makeDirectory("/data");
    if (freeMib !== undefined) this.leave(freeMib);
    await this.reserve.poll();
    const file = await this.disk.open("/data/reserve", { readOnly: true });
    return [this.state, (await file.size().finally(() => file.close())) / MIB];
  }

  async restart(): Promise<void> {
    await writeReleasingReserveIfFull(this.files, "/data", () =>
      replaceFileDurably(this.files, "/data", "host.json", Buffer.of(1)),
    );
    this.reserve = this.#newReserve();
  }

  #newReserve(): DiskReserve {
    return new DiskReserve({
      env: this.clock.env,
      files: this.files,
      place: { dataDir: "/data" },
      isLogFull: () => this.isLogFull,
      onState: ({ reserve }) => {
        this.state = reserve;
      },
    });
  }
}

test("the reserve counts as in use from its first byte, even after a restart, until a margin is free again", async () => {
  const host = new Host();
  assert.deepEqual(await host.poll(40), ["whole", 2]);
  assert.deepEqual(await host.poll(4), ["whole", 2]);
  assert.deepEqual(await host.poll(3.9), ["inUse", 2]);
  assert.deepEqual(await host.poll(1.9), ["low", 2]);
  assert.deepEqual(await host.poll(7.9), ["inUse", 2]);
  await host.restart();
  assert.deepEqual(await host.poll(7.9), ["inUse", 2]);
  assert.deepEqual(await host.poll(8), ["whole", 2]);
});

test("a program that keeps taking all free space never gets the space reserved for the next start", async () => {
  const host = new Host();
  await host.poll(40);
  for (const mib of [1, 0.5, 0.5]) assert.deepEqual(await host.poll(0), ["low", mib]);
  for (let starts = 0; starts < 5; starts++) {
    host.leave(0);
    await host.restart();
    assert.equal((await host.poll())[0], "low");
    await host.reserve.close();
  }
  await host.restart();
  assert.deepEqual(await host.poll(20), ["whole", 2]);
});

test("under a quota, the log reports the full disk, and only a successful write proves free space", async () => {
  const host = new Host();
  host.hiddenBytes = 40 * MIB;
  await host.poll(10);
  host.isLogFull = true;
  assert.deepEqual(await host.poll(0), ["inUse", 1]);
  host.isLogFull = false;
  assert.deepEqual(await host.poll(), ["inUse", 1]);
  host.leave(0);
  await host.restart();
  assert.equal((await host.poll())[0], "inUse");
  host.leave(10);
  host.clock.advance(5_000);
  assert.deepEqual(await host.poll(), ["whole", 2]);
});
