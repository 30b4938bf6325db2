/**
 * Measures the free disk space for the host's reports. The host reports either its data disk or its log disk, whichever
 * has fewer free bytes.
 */
import type { DiskSpace, Files } from "../../shared/files/port.js";
import type { DataPlace } from "../datadir/data-paths.js";

/** The disk space that a host reports: that of its data disk or of its log disk, whichever has fewer free bytes. */
export interface ReportedDiskSpace extends DiskSpace {
  /**
   * Set only if the log disk has fewer free bytes, so that the other fields describe the log disk. This field then
   * gives the space of the data disk, where received snapshots are stored.
   */
  readonly data?: DiskSpace;
}

/** Measures the free space of a host's data disk and log disk. */
export class DiskSpaceMeter {
  readonly #files: Files;
  readonly #place: DataPlace;
  #last: ReportedDiskSpace | undefined;

  constructor(files: Files, place: DataPlace) {
    this.#files = files;
    this.#place = place;
  }

  /** Returns the last known value if the measurement fails, so that the report can still be sent. */
  async space(): Promise<ReportedDiskSpace> {
    const { dataDir, walDir } = this.#place;
    try {
      const data = await this.#spaceOf(dataDir);
      const log = walDir === undefined ? data : await this.#spaceOf(walDir);
      this.#last = log.freeBytes < data.freeBytes ? { ...log, data } : data;
    } catch (error) {
      if (this.#last === undefined) throw error;
    }
    return this.#last;
  }

  async #spaceOf(path: string): Promise<DiskSpace> {
    return (await this.#files.space?.(path)) ?? { freeBytes: await this.#files.freeBytes(path), sizeBytes: 0 };
  }
}
