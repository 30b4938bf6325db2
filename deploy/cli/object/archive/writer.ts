/**
 * Writes the batches of the change feed into an archive (format.ts). The caller must hold the lock of the directory,
 * and must discard the writer after any error: a new writer continues at the last checkpoint.
 *
 * Invariants: a finished file never changes, and ends just after a checkpoint. LAST_MARK_FILE names a mark only after
 * that mark is durable, and all files of the mark's base directory exist at that time. A base that contains a mark is
 * deleted only when a later base contains a mark in a finished file, and never for a base of another keyspace
 * (base-origins.ts).
 */
import * as fs from "node:fs";
import { basename, dirname, join } from "node:path";
import { crc32 } from "node:zlib";
import type { FullRecordChangeBatch } from "../../../../shared/client/objects/feed-reader.js";
import { BaseOrigins } from "./base-origins.js";
import { isOldestBaseExpired } from "./base-times.js";
import {
  ARCHIVE_FILE_PATTERN,
  ARCHIVE_FORMAT_VERSION,
  type Checkpoint,
  type ChecksummedLineContent,
  checkpointOf,
  DELETED_BASES_FILE,
  fileName,
  formatBaseDirectoryName,
  formatChangeLine,
  formatChecksummedLine,
  type Header,
  LAST_MARK_FILE,
  type Mark,
  OPEN_FILE_SUFFIX,
  parseBaseDirectoryTime,
} from "./format.js";
import {
  type ArchiveReader,
  type CheckpointPosition,
  isArchiveDamage,
  listBaseDirectories,
  undefinedIfMissing,
} from "./reader.js";

const MIB = 1024 * 1024;
/**
 * Minimum interval between the marks that are written while a file stays open. The interval limits the number of marks,
 * because each mark costs two fsyncs.
 */
const MARK_INTERVAL_MS = 1_000;
/**
 * A file is finished when it reaches either limit. Somebody may copy only the finished files of an archive. `ageMs`
 * bounds how much recent history such a copy lacks.
 */
const FILE = { ageMs: 60_000, bytes: 64 * MIB };
/**
 * Limits of a base directory, which holds a listing of all objects and the changes after it. A new base begins after
 * `ageMs`, or after --keep if that is shorter. An export reads a whole base, so the size is limited too. A new base
 * begins when the current one is at least `bytes` large, and also at least `growth` times as large as its listing.
 */
const BASE = { ageMs: 86_400_000, bytes: 1024 * MIB, growth: 5 };

/** The options of an `ArchiveWriter`. */
export interface ArchiveWriterOptions {
  readonly keyspace: string;
  /** How long to keep history. Infinity keeps all base directories. */
  readonly keepMs: number;
  readonly now: () => number;
  readonly note: (text: string) => void;
}

interface Base {
  /** The header of the base's latest file. */
  header: Header;
  cursor: string;
  bytes: number;
  /** The sizes of the base's finished files, by file name. */
  readonly finished: Map<string, number>;
  /** The time of the base's first mark, and the base's size then. That mark ends the initial listing of all objects. */
  listed: { readonly timeMs: number; readonly bytes: number } | undefined;
}

interface OpenFile {
  readonly descriptor: number;
  /** The path that the file gets when it is finished. */
  readonly path: string;
  readonly openedMs: number;
  bytes: number;
  checksum: number;
}

/** Writes the batches of a keyspace's change feed into the files of an archive, and deletes expired history. */
export class ArchiveWriter {
  readonly #directory: string;
  readonly #options: ArchiveWriterOptions;
  readonly #origins: BaseOrigins;
  /** The newest base of an earlier keyspace that a note has named. */
  #noted: string | undefined;
  #base: Base | undefined;
  #file: OpenFile | undefined;
  /** The checkpoint of the last batch, if it has not been written yet. */
  #pending: Checkpoint | undefined;
  #lastMark: Mark | undefined;
  #isLastMarkUsable = false;
  #gap: string | undefined;
  /**
   * True if the running feed belongs to a base directory that has ended. The feed must restart, because a new base must
   * begin with a listing of all objects.
   */
  #mustRestart = false;

  constructor(archive: ArchiveReader, options: ArchiveWriterOptions) {
    this.#directory = archive.directory;
    this.#options = options;
    this.#origins = new BaseOrigins(archive.directory);
    try {
      this.#resume(archive);
    } catch (error) {
      if (!isArchiveDamage(error)) throw error;
      this.endBase(error.message);
    }
  }

  /**
   * Call this method before every start of the change feed, including the first. Returns the cursor at which to
   * continue, or undefined if the feed must begin with a listing of all objects.
   */
  beginFeed(): string | undefined {
    this.#mustRestart = false;
    return this.#base?.cursor;
  }

  get lastMark(): Mark | undefined {
    return this.#lastMark;
  }

  /**
   * The last mark that an export can use. It is undefined after the current base directory is found damaged, until the
   * next base has its first mark.
   */
  get usableMark(): Mark | undefined {
    return this.#isLastMarkUsable ? this.#lastMark : undefined;
  }

  get isListing(): boolean {
    return this.#base?.listed === undefined;
  }

  /**
   * Appends a batch of the change feed. Returns false if the base directory has ended, so that the feed must start
   * again.
   */
  add(batch: FullRecordChangeBatch): boolean {
    if (this.#file === undefined) this.#checkFiles("names");
    if (this.#mustRestart) return false;
    const base = this.#base ?? this.#beginBase(batch.cursor);
    const file = this.#file ?? this.#beginFile(base);
    this.#write(file, batch.changes.map(formatChangeLine).join(""));
    this.#pending = checkpointOf(batch);
    base.cursor = batch.cursor;
    if (file.bytes >= FILE.bytes) this.finishFile();
    if (batch.mark !== undefined) this.#addMark(base, file, batch.mark.toMs);
    return !this.#mustRestart;
  }

  #addMark(base: Base, file: OpenFile, toMs: number): void {
    if (base.listed === undefined) {
      base.listed = { timeMs: toMs, bytes: base.bytes };
      this.finishFile();
      if (this.#mustRestart) return;
      this.#options.note(`${base.header.base} has all objects; its first mark is at ${this.#lastMark?.to}`);
    }
    // Both time differences are taken as absolute values, because the clock may have been set back.
    const isDue = Math.abs(toMs - Date.parse(this.#lastMark?.to ?? "")) >= MARK_INTERVAL_MS;
    if (isDue && this.#checkFiles("names")) this.#checkpoint(file);
    const isOld = Math.abs(toMs - base.listed.timeMs) >= Math.min(BASE.ageMs, this.#options.keepMs);
    if (isOld || base.bytes >= Math.max(BASE.bytes, BASE.growth * base.listed.bytes)) this.endBase();
  }

  /**
   * Finishes the open file if it is older than `FILE.ageMs`, so that a copy of the archive's finished files includes
   * it. Call this method regularly, even if no batches arrive: the silence may mean that the deployment is lost, and
   * then the last file is needed most, for the recovery.
   */
  finishOldFile(): void {
    if (this.#file && Math.abs(this.#options.now() - this.#file.openedMs) >= FILE.ageMs) this.finishFile();
  }

  finishFile(): void {
    const file = this.#file;
    if (file === undefined || !this.#checkFiles("sizes")) return;
    this.#checkpoint(file);
    this.#seal(file, { end: true });
    fs.fdatasyncSync(file.descriptor);
    this.close();
    fs.renameSync(file.path + OPEN_FILE_SUFFIX, file.path);
    this.#base?.finished.set(basename(file.path), file.bytes);
    syncDirectory(dirname(file.path));
    if (!this.isListing) this.#deleteOldBases(true);
  }

  /**
   * Ends the current base directory, which holds a listing of all objects and the changes after it. The feed then
   * restarts with a new listing, in a new base. If an error is the cause, `gap` is a phrase that describes it.
   */
  endBase(gap?: string): void {
    this.finishFile();
    // Delete a base whose listing of all objects is unfinished. It has no mark, so nothing can be recovered from it,
    // and repeated failures would fill the disk with such bases.
    if (this.#base !== undefined && this.isListing) this.#deleteBase(this.#base.header.base);
    if (gap !== undefined) this.#options.note(`warning: the archive needs a new base, because ${gap}`);
    this.#base = undefined;
    this.#gap = gap ?? this.#gap;
    this.#mustRestart = true;
  }

  /**
   * Checks that the current base directory still has all its files. If not, ends the base and returns false. Checking
   * "names" costs one system call, and checking "sizes" costs one for each file.
   */
  #checkFiles(depth: "names" | "sizes"): boolean {
    if (this.#base === undefined) return false;
    const path = join(this.#directory, this.#base.header.base);
    const present = new Set(undefinedIfMissing(() => fs.readdirSync(path)));
    const expected = [...this.#base.finished];
    if (this.#file !== undefined) expected.push([basename(this.#file.path) + OPEN_FILE_SUFFIX, this.#file.bytes]);
    const sizeOf = (name: string): number | undefined => undefinedIfMissing(() => fs.statSync(join(path, name)).size);
    const [lost] =
      expected.find(([name, bytes]) => !present.has(name) || (depth === "sizes" && sizeOf(name) !== bytes)) ?? [];
    if (lost === undefined) return true;
    this.close();
    if (!this.isListing) this.#isLastMarkUsable = false;
    this.endBase(`${join(path, lost)} ${present.has(lost) ? "is cut off or was changed" : "is missing"}`);
    return false;
  }

  /** Closes the open file without finishing it, which leaves it as a crash would. */
  close(): void {
    if (this.#file !== undefined) fs.closeSync(this.#file.descriptor);
    this.#file = undefined;
  }

  /**
   * Continues the last base directory of an existing archive. The whole base is checked first, because marks that are
   * added to a damaged base could never be exported.
   */
  #resume(archive: ArchiveReader): void {
    this.#lastMark = archive.recordedMark();
    for (const name of archive.bases.toReversed()) {
      let [last, mark, listed]: [CheckpointPosition?, (Mark | undefined)?, Base["listed"]?] = [];
      for (last of archive.allCheckpoints(name)) {
        mark = last.mark ?? mark;
        listed ??= mark && { timeMs: Date.parse(mark.to), bytes: last.bytes };
      }
      if (last === undefined) {
        this.#deleteBase(name);
        continue;
      }
      const { header, cursor, bytes, offset, checksum } = last;
      // Delete expired bases before the first write. If the disk is full, a restart with a shorter --keep then frees
      // space before a write can fail.
      this.#deleteOldBases(listed !== undefined && listed.bytes <= bytes - offset);
      this.#lastMark = mark ?? header.previous;
      this.#isLastMarkUsable = mark !== undefined || header.gap === undefined;
      this.#base = { header, cursor, bytes, listed, finished: finishedFilesIn(join(this.#directory, name)) };
      this.#options.note(`continuing ${name}${mark === undefined ? "" : ` after its mark at ${mark.to}`}`);
      const path = join(this.#directory, name, fileName(header.file));
      if (fs.existsSync(path)) return;
      fs.truncateSync(path + OPEN_FILE_SUFFIX, offset);
      this.#file = {
        descriptor: fs.openSync(path + OPEN_FILE_SUFFIX, "a"),
        path,
        openedMs: 0,
        bytes: offset,
        checksum,
      };
      this.finishFile();
      return;
    }
  }

  #beginBase(cursor: string): Base {
    const { keyspace, now, note } = this.#options;
    // The new name must sort after all earlier names even if the clock was set back, because readers rely on that
    // order.
    const earlier = [
      ...listBaseDirectories(this.#directory).map(parseBaseDirectoryTime),
      Date.parse(this.#lastMark?.to ?? "") || 0,
    ];
    const base = formatBaseDirectoryName(Math.max(now(), Math.max(...earlier) + 1));
    fs.mkdirSync(join(this.#directory, base), { mode: 0o700 });
    syncDirectory(this.#directory);
    note(`beginning ${base} with all objects of keyspace ${keyspace}`);
    const header = {
      archive: ARCHIVE_FORMAT_VERSION,
      keyspace,
      base,
      file: 0,
      previous: this.#lastMark,
      gap: this.#gap,
    };
    this.#base = { header, cursor, bytes: 0, listed: undefined, finished: new Map() };
    this.#gap = undefined;
    return this.#base;
  }

  #beginFile(base: Base): OpenFile {
    base.header = { ...base.header, file: base.header.file + 1 };
    const path = join(this.#directory, base.header.base, fileName(base.header.file));
    // The file may exist already, if an earlier writer crashed before the file's first checkpoint. Nothing in such a
    // file is usable, so it is overwritten.
    const descriptor = fs.openSync(path + OPEN_FILE_SUFFIX, "w", 0o600);
    this.#file = { descriptor, path, openedMs: this.#options.now(), bytes: 0, checksum: 0 };
    syncDirectory(dirname(path));
    this.#seal(this.#file, base.header);
    return this.#file;
  }

  #checkpoint(file: OpenFile): void {
    const checkpoint = this.#pending;
    if (checkpoint === undefined) return;
    this.#pending = undefined;
    this.#seal(file, checkpoint);
    if (checkpoint.mark === undefined) return;
    fs.fdatasyncSync(file.descriptor);
    const path = join(this.#directory, LAST_MARK_FILE);
    fs.writeFileSync(path + OPEN_FILE_SUFFIX, `${JSON.stringify(checkpoint.mark)}\n`, { flush: true });
    fs.renameSync(path + OPEN_FILE_SUFFIX, path);
    this.#lastMark = checkpoint.mark;
    this.#isLastMarkUsable = true;
  }

  #seal(file: OpenFile, content: ChecksummedLineContent): void {
    this.#write(file, formatChecksummedLine(content, file.checksum));
  }

  #write(file: OpenFile, text: string): void {
    if (text === "") return;
    const bytes = Buffer.from(text);
    try {
      fs.writeFileSync(file.descriptor, bytes);
    } catch (error) {
      // The write may be partial, so this file must not be finished as it is.
      this.close();
      throw error;
    }
    file.checksum = crc32(bytes, file.checksum);
    file.bytes += bytes.length;
    if (this.#base !== undefined) this.#base.bytes += bytes.length;
  }

  #deleteOldBases(isLastUsable: boolean): void {
    const { now, keepMs, note } = this.#options;
    if (!Number.isFinite(keepMs)) return;
    const all = listBaseDirectories(this.#directory);
    const earlier = this.#origins.countEarlier(all, this.#base?.cursor);
    if (earlier > 0 && this.#noted !== all[earlier - 1]) {
      this.#noted = all[earlier - 1];
      note(`${this.#noted} and all older bases are of an earlier keyspace, so --keep spares them: delete them by hand`);
    }
    const bases = all.slice(earlier, isLastUsable ? undefined : -1);
    for (const [at, base] of bases.entries()) {
      if (!isOldestBaseExpired(this.#directory, bases.slice(at), now(), keepMs)) return;
      this.#deleteBase(base);
      note(`deleted ${base}, which is older than --keep`);
    }
  }

  /**
   * Deletes a base directory. The last file is deleted first, so that a crash leaves a shorter base, and not a base
   * with a hole.
   */
  #deleteBase(base: string): void {
    const path = join(this.#directory, base);
    if (!fs.existsSync(path)) return;
    for (const name of fs.readdirSync(path).sort().reverse()) fs.rmSync(join(path, name), { recursive: true });
    fs.rmdirSync(path);
    fs.appendFileSync(join(this.#directory, DELETED_BASES_FILE), `${base}/**\n`, { mode: 0o600 });
  }
}

function finishedFilesIn(path: string): Map<string, number> {
  const names = fs
    .readdirSync(path)
    .filter((name) => ARCHIVE_FILE_PATTERN.test(name) && !name.endsWith(OPEN_FILE_SUFFIX));
  return new Map(names.map((name) => [name, fs.statSync(join(path, name)).size]));
}

function syncDirectory(path: string): void {
  const descriptor = fs.openSync(path, "r");
  try {
    fs.fsyncSync(descriptor);
  } finally {
    fs.closeSync(descriptor);
  }
}
