/** An open file of SimDisk. */
import type { FileHandle } from "../../../shared/files/port.js";
import type { SimFile } from "./sim-node.js";

/** The kinds of operations on the simulated disk. "names" covers those that change a directory's entries. */
export type SimOperationKind = "open" | "read" | "write" | "sync" | "truncate" | "names" | "syncDirectory";

/** The interface through which an open file (`SimHandle`) uses its simulated disk. */
export interface SimDiskAccess {
  readonly path: string;
  readonly durable: boolean;
  readonly readOnly: boolean;
  /** `bytes` is the size of a write. */
  run<T>(kind: SimOperationKind, begin: () => () => T, bytes?: number): Promise<T>;
  nextMark(): number;
  /** Reserves disk space for new blocks. Throws ENOSPC if they do not fit. */
  reserve(blocks: number): void;
}

/** An open file on the simulated disk. */
export class SimHandle implements FileHandle {
  readonly #disk: SimDiskAccess;
  readonly #file: SimFile;
  #closed = false;

  constructor(disk: SimDiskAccess, file: SimFile) {
    this.#disk = disk;
    this.#file = file;
  }

  read(target: Uint8Array, position: number): Promise<number> {
    return this.#operation("read", () => {
      const count = this.#file.read(target, position);
      return () => count;
    });
  }

  write(bytes: Uint8Array, position: number): Promise<void> {
    const begin = (): (() => void) => {
      if (this.#disk.readOnly) throw createSystemError("EBADF", this.#disk.path);
      this.#disk.reserve(this.#file.newBlocks(position, bytes.length));
      const mark = this.#disk.nextMark();
      this.#file.write(bytes, position, mark);
      const range = { position, length: bytes.length };
      return () => {
        if (this.#disk.durable) this.#file.makeDurable(mark, range);
      };
    };
    return this.#operation("write", begin, bytes.length);
  }

  sync(): Promise<void> {
    return this.#operation("sync", () => {
      const mark = this.#disk.nextMark();
      return () => this.#file.makeDurable(mark);
    });
  }

  truncate(sizeBytes: number): Promise<void> {
    return this.#operation("truncate", () => {
      this.#file.truncate(sizeBytes, this.#disk.nextMark());
      return () => undefined;
    });
  }

  size(): Promise<number> {
    return this.#operation("read", () => {
      const { size } = this.#file;
      return () => size;
    });
  }

  close(): Promise<void> {
    this.#closed = true;
    return Promise.resolve();
  }

  #operation<T>(kind: SimOperationKind, begin: () => () => T, bytes = 0): Promise<T> {
    if (this.#closed) return Promise.reject(createSystemError("EBADF", this.#disk.path));
    return this.#disk.run(kind, begin, bytes);
  }
}

/** Creates an error with the form of Node's system errors, such as ENOENT for `path`. */
export function createSystemError(code: string, path: string): Error {
  return Object.assign(new Error(`${code}: ${path}`), { code });
}
