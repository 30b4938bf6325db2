/**
 * The disk operations that the product needs. WAL and snapshot code use only this interface, so that the simulator runs
 * their real code on SimDisk. Every implementation must pass suite.ts.
 *
 * Durability: bytes are durable after `write` on a handle opened with `durable: true`, or after `sync()`. The creation,
 * renaming or removal of a directory entry is durable after `syncDirectory` of its parent. A crash may lose any subset
 * of what is not durable. Errors are Node's (`code` ENOENT, EEXIST, ENOSPC, EIO …), and callers translate them.
 */

/** Options of `Files.open`. */
export interface OpenOptions {
  /** Creates the file if it is missing. Default false. */
  readonly create?: boolean;
  /** With `create`: fails with EEXIST if the file exists. */
  readonly exclusive?: boolean;
  /** Every write is durable when it settles (O_DSYNC, or write + fdatasync where O_DSYNC does not guarantee that). */
  readonly durable?: boolean;
  /** Opens the file for reading only. Default false. */
  readonly readOnly?: boolean;
}

/** An open file. */
export interface FileHandle {
  /**
   * Fills `target` with the file's bytes, starting at `position`. Resolves to the number of bytes read, which is less
   * than the length of `target` only at the end of the file.
   */
  read(target: Uint8Array, position: number): Promise<number>;
  /** Writes all of `bytes` at `position`, with several system calls if necessary. */
  write(bytes: Uint8Array, position: number): Promise<void>;
  /** Resolves when all earlier writes and the size of the file are durable. */
  sync(): Promise<void>;
  /** Truncates the file, or extends it with zeros. */
  truncate(sizeBytes: number): Promise<void>;
  /** Size in bytes. */
  size(): Promise<number>;
  /** Closes the file without making anything durable. */
  close(): Promise<void>;
}

/** The space of a whole file system, which other programs may use too. `sizeBytes` is used plus free space. */
export interface DiskSpace {
  readonly freeBytes: number;
  readonly sizeBytes: number;
}

/** A disk. Paths are absolute, and methods reject with Node's file system errors. */
export interface Files {
  /** Opens a file. Rejects with ENOENT, EEXIST or EISDIR. */
  open(path: string, options: OpenOptions): Promise<FileHandle>;
  /** Creates the directory and missing parents. */
  makeDirectory(path: string): Promise<void>;
  /** Names in the directory, sorted; [] if it does not exist. Rejects with ENOTDIR for a file. */
  list(path: string): Promise<string[]>;
  /** True for an existing file or directory. */
  exists(path: string): Promise<boolean>;
  /** Atomically replaces `to`. Durable after `syncDirectory` of both parents. */
  rename(from: string, to: string): Promise<void>;
  /** Removes a file, or a directory with its content. No error if it is missing. */
  remove(path: string): Promise<void>;
  /** Makes the creations, renames and removals in this directory durable. */
  syncDirectory(path: string): Promise<void>;
  /** Free space of the disk that contains this path. */
  freeBytes(path: string): Promise<number>;
  /**
   * Size and free space of the file system that contains the path. Rejects with ENOENT if the path does not exist. The
   * method is absent if the implementation does not know the size.
   */
  space?(path: string): Promise<DiskSpace>;
}

/** Reads a small file completely. */
export async function readWholeFile(files: Files, path: string): Promise<Uint8Array> {
  const handle = await files.open(path, { readOnly: true });
  try {
    const bytes = new Uint8Array(await handle.size());
    const count = await handle.read(bytes, 0);
    return bytes.subarray(0, count);
  } finally {
    await handle.close();
  }
}
