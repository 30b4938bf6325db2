/**
 * Shared helpers for tests of damaged disks: copies of a directory, flipped bits, and a child process that opens them,
 * because damage may end the process.
 */
import { type ChildProcess, spawn } from "node:child_process";
import {
  closeSync,
  cpSync,
  mkdirSync,
  openSync,
  readdirSync,
  readFileSync,
  readSync,
  rmSync,
  truncateSync,
  writeFileSync,
  writeSync,
} from "node:fs";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";
import {
  FrameHeaderPlacement,
  FrameKind,
  FrameParser,
  frameLayout,
  segmentChecksumSeed,
} from "../../../nodehost/logdb/wal-format.js";
import { crc32 } from "../../../shared/codec/crc32.js";
import type { Opened, OpenMode } from "./flip-opener.js";

/** Opens directories in a child process, and starts a new one when that dies. */
export class Opener {
  #child: ChildProcess | undefined;
  #answers: AsyncIterator<string> | undefined;

  async open(directory: string, mode: OpenMode): Promise<Opened> {
    const child = this.#child ?? this.#start();
    child.stdin?.write(`${directory} ${mode}\n`);
    const answer = await this.#answers?.next();
    if (answer?.done !== false) {
      const { exitCode, signalCode } = child;
      throw new Error(`the opener died: exit code ${exitCode}, signal ${signalCode}`);
    }
    return JSON.parse(answer.value);
  }

  #start(): ChildProcess {
    const program = fileURLToPath(new URL("./flip-opener.js", import.meta.url));
    const child = spawn(process.execPath, [program], { stdio: ["pipe", "pipe", "inherit"] });
    // `open` reports the death of the child, so errors of its stdin are ignored.
    child.stdin.on("error", () => {});
    this.#child = child;
    this.#answers = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
    return child;
  }

  stop(): void {
    this.#child?.stdin?.end();
  }
}

export function filesBelow(top: string, folder: string, ending: string): string[] {
  const names = readdirSync(join(top, folder), { recursive: true, encoding: "utf8" }).sort();
  return names.filter((name) => name.endsWith(ending)).map((name) => join(folder, name));
}

interface Range {
  readonly from: number;
  readonly to: number;
}

/** The byte ranges of records in the first segment of a log, without frames that contain only removed replicas. */
export function liveRecords(
  bytes: Uint8Array,
  dataSetId: string,
  isRemoved: (key: { readonly shardId: number; readonly replicaId: number }) => boolean,
): Range[] {
  const segment = { id: 1, generation: 1, seed: segmentChecksumSeed(crc32, dataSetId, 1, 1) };
  const parser = new FrameParser(bytes, segment, crc32);
  const live: Range[] = [];
  for (let block = 0; block < parser.blockCount; block++) {
    const header = parser.header(block);
    if (header?.part !== FrameHeaderPlacement.Head || header.kind !== FrameKind.Data) continue;
    const toc = parser.toc(header) ?? [];
    if (toc.every(isRemoved)) continue;
    const from = block * 4096 + frameLayout(header.recordCount, header.bodyBytes).bodyOffset;
    live.push({ from, to: from + header.bodyBytes });
  }
  return live;
}

/** Copies the directory of a host. Zeros at the end of log segments become holes, which saves writing them. */
export function copyHost(from: string, to: string): void {
  rmSync(to, { recursive: true, force: true });
  cpSync(from, to, { recursive: true, filter: (path) => !path.endsWith(".seg") });
  mkdirSync(join(to, "wal"), { recursive: true });
  for (const file of filesBelow(from, "wal", ".seg")) sparse(join(to, file), readFileSync(join(from, file)));
}

const ZEROS = Buffer.alloc(64 * 1024);

function sparse(path: string, bytes: Buffer): void {
  let end = bytes.length;
  while (end >= ZEROS.length && ZEROS.equals(bytes.subarray(end - ZEROS.length, end))) end -= ZEROS.length;
  writeFileSync(path, bytes.subarray(0, end));
  truncateSync(path, bytes.length);
}

/** Flips bits of one byte in place. */
export function flip(path: string, offset: number, bit: number): void {
  const file = openSync(path, "r+");
  try {
    const byte = Buffer.alloc(1);
    readSync(file, byte, 0, 1, offset);
    writeSync(file, Buffer.of((byte[0] ?? 0) ^ bit), 0, 1, offset);
  } finally {
    closeSync(file);
  }
}
