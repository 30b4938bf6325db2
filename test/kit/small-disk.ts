/** A small file system for one test, and a file that fills it up. Needs root. */
import { closeSync, mkdirSync, openSync, rmSync, statSync, truncateSync, writeFileSync, writeSync } from "node:fs";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { Cleanup, command } from "./cleanup.js";
import { missing } from "./needs.js";
import { tempDir } from "./temp.js";

export type DiskKind = "ext4" | "btrfs" | "tmpfs";

const MIB = 1024 * 1024;
const BLOCK_BYTES = 4096;

/** Value for the `skip` option of a test. */
export const noSmallDisk = missing("mount", "umount", "mkfs.ext4");

export class SmallDisk {
  readonly path: string;
  readonly #ballast: string;

  private constructor(path: string) {
    this.path = path;
    this.#ballast = join(path, "ballast");
  }

  static async mount(t: TestContext, kind: DiskKind, mib: number): Promise<SmallDisk> {
    // Registered before the directory's own hook, because hooks run in order and a mounted directory cannot be removed.
    const cleanup = new Cleanup(t);
    const dir = await tempDir();
    const path = join(dir, "disk");
    mkdirSync(path);
    if (kind === "tmpfs") {
      command("mount", "-t", "tmpfs", "-o", `size=${mib}m`, "drumline-test", path);
    } else {
      const image = join(dir, "image");
      writeFileSync(image, "");
      truncateSync(image, mib * MIB);
      if (kind === "ext4") command("mkfs.ext4", "-q", "-m", "0", image);
      else command("mkfs.btrfs", "-q", "-m", "single", "-d", "single", image);
      command("mount", "-o", "loop", image, path);
    }
    cleanup.add(() => command("umount", "--lazy", path));
    return new SmallDisk(path);
  }

  /** Fills the disk until only `leaveBytes` are free, as another program could. */
  fill(leaveBytes = 0): void {
    const file = openSync(this.#ballast, "a");
    const bytes = new Uint8Array(MIB).fill(1);
    for (let size = MIB; size >= 512;) {
      try {
        writeSync(file, bytes, 0, size);
      } catch {
        size /= 2;
      }
    }
    closeSync(file);
    if (leaveBytes > 0) this.free(leaveBytes);
  }

  /** Frees space: `bytes`, or everything by default. */
  free(bytes = Number.POSITIVE_INFINITY): void {
    const size = statSync(this.#ballast, { throwIfNoEntry: false })?.size ?? 0;
    const left = Math.floor((size - bytes) / BLOCK_BYTES) * BLOCK_BYTES;
    if (left <= 0) rmSync(this.#ballast, { force: true });
    else truncateSync(this.#ballast, left);
    // btrfs frees the space only at its next commit.
    command("sync", "--file-system", this.path);
  }
}
