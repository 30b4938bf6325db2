/** `object export --from --at`: exports the objects as of one mark of an archive, without masters or hosts. */

import { basename, dirname } from "node:path";
import type { FullRecordChange } from "../../../../shared/client/objects/feed-reader.js";
import { invalidArgument } from "../../../../shared/input/arguments.js";
import { roundedDurationText } from "../../../../shared/text/duration.js";
import { formatUtcAndLocalTime, parseTime } from "../../common/time.js";
import { ArchiveExportBuilder } from "./export-builder.js";
import { BASE_DIRECTORY_PATTERN, type Mark, parseBaseDirectoryTime } from "./format.js";
import type { LineSorter } from "./line-sorter.js";
import { findLastMark, findMark, MARK_STALE_AFTER_MS } from "./mark-search.js";
import { type ArchiveReader, isMarked, type MarkedPosition } from "./reader.js";

/** The flags that select what is exported from an archive: --at, --changed-after and --type. */
export interface ArchiveSelection {
  readonly at?: string | undefined;
  readonly changedAfter?: string | undefined;
  readonly type?: string | undefined;
}

type Note = (text: string) => void;

/**
 * Chooses the mark to export, and replays the archive's changes up to it into an `ArchiveExportBuilder`. All input is
 * read before any output is written, so that a damaged archive exports nothing.
 */
export function prepareArchiveExport(
  archive: ArchiveReader,
  selection: ArchiveSelection,
  sorter: LineSorter,
  note: Note,
): { fold: ArchiveExportBuilder; mark: Mark } {
  const { at = "now", changedAfter, type } = selection;
  const end = chooseMark(archive, "--at", at, note);
  const fold = new ArchiveExportBuilder(sorter);
  const types = new Set<string>();
  const replay = (until: MarkedPosition, add: (change: FullRecordChange, bytes: number) => void): void =>
    archive.replay(until, (line, bytes) => {
      const change: FullRecordChange = JSON.parse(line.toString());
      types.add(change.type);
      if (change.type === (type ?? change.type)) add(change, bytes);
    });
  if (changedAfter !== undefined) {
    const since = changedAfter === at ? end : chooseMark(archive, "--changed-after", changedAfter, note);
    const ends = archive.bases.flatMap((base) => (base < since.header.base ? [] : (lastMarkOf(archive, base) ?? [])));
    note(`only objects that changed between the marks at ${since.mark.to} and ${ends.at(-1)?.mark.to} are exported`);
    const ageMs = Date.now() - Date.parse((ends.at(-1) ?? since).mark.from);
    if (ageMs > MARK_STALE_AFTER_MS) {
      note(
        `warning: the changes of the last ${roundedDurationText(ageMs)} are missing: check that object changes is running`,
      );
    }
    for (const until of ends) {
      const laterFrom = until.header.base === since.header.base ? since.bytes : 0;
      const isInLastBase = until === ends.at(-1);
      replay(until, (change, bytes) => fold.addHistory(change, { isLater: bytes >= laterFrom, isInLastBase }));
    }
  }
  replay(end, (change) => fold.addChange(change));
  if (type !== undefined && !types.has(type)) {
    throw invalidArgument(`--type is "${type}", but the mark has ${[...types].sort().join(" and ") || "no objects"}`);
  }
  const { gap, previous } = end.header;
  if (gap !== undefined && previous !== undefined) {
    note(`warning: the archive has a gap, because ${gap}. For the objects before the gap, use --at ${previous.to}`);
  }
  return { fold, mark: end.mark };
}

function chooseMark(archive: ArchiveReader, flag: string, word: string, note: Note): MarkedPosition {
  const timeMs = parseTime(flag, word, Date.now());
  const [oldest] = archive.bases;
  if (oldest === undefined) {
    if (BASE_DIRECTORY_PATTERN.test(basename(archive.directory))) {
      throw invalidArgument(
        `--from is one base of an archive, expected the directory above it: ${dirname(archive.directory)}`,
      );
    }
    throw invalidArgument(
      `--from is "${archive.directory}", but ${flag} needs an archive, as object changes --to writes it`,
    );
  }
  if (word !== "now") note(`${flag} is read as ${formatUtcAndLocalTime(timeMs)}`);
  // For "now", take the last mark whatever its time, because the archiver's clock may be ahead of this machine's.
  const found = word === "now" ? findLastMark(archive) : findMark(archive, timeMs);
  if (found === undefined) {
    for (const { mark } of archive.checkpoints(oldest)) {
      if (mark)
        throw invalidArgument(
          `${flag} is too early: the archive's first mark is at ${formatUtcAndLocalTime(Date.parse(mark.to))}`,
        );
    }
    throw invalidArgument(
      `the archive has no mark yet: its first listing began at ${formatUtcAndLocalTime(parseBaseDirectoryTime(oldest))}`,
    );
  }
  const { from, to } = found.position.mark;
  note(`its mark has all that was acknowledged before ${from}, and nothing from after ${to}`);
  const ageMs = timeMs - Date.parse(from);
  if (timeMs - Date.now() > MARK_STALE_AFTER_MS)
    note(`warning: ${flag} is in the future: check its date and its time zone`);
  else if (ageMs > MARK_STALE_AFTER_MS) {
    note(
      `warning: the archive has no mark in the ${roundedDurationText(ageMs)} before ${word === "now" ? word : flag}`,
    );
  }
  for (const { mark } of found.alternatives) {
    note(`warning: the archiver's clock was set back, so this time may also mean the mark ${flag} ${mark.to}`);
  }
  return found.position;
}

function lastMarkOf(archive: ArchiveReader, base: string): MarkedPosition | undefined {
  let last: MarkedPosition | undefined;
  for (const position of archive.allCheckpoints(base)) if (isMarked(position)) last = position;
  return last;
}
