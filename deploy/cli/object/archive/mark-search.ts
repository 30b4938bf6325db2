/**
 * Searches an archive for the mark that belongs to a given time. The archiver's clock may have been corrected in either
 * direction. Whenever it was set back, the times of the marks start again at an earlier value, so the marks form
 * several sequences of increasing times. Each sequence has one candidate: its last mark that is not after the wanted
 * time.
 */
import { copyError, errorDetailOf, type OpError } from "../../../../shared/errors.js";
import { sampleBaseDirectoryTimes } from "./base-times.js";
import { type ArchiveReader, isArchiveDamage, isMarked, type MarkedPosition } from "./reader.js";

/** A mark that is older than this counts as stale, because a running archiver writes marks more often. */
export const MARK_STALE_AFTER_MS = 10_000;
/**
 * A margin for the estimate of which times a base (one directory of the archive) covers. The estimate samples only one
 * mark per file (base-times.ts). If the clock has jumped, the other marks of a file can lie outside the estimate, by up
 * to the time for which a file stays open. The samples need not show such a jump, so the search always widens the
 * estimate by this margin at both ends.
 */
const SAMPLE_ERROR_MS = 120_000;

/** The result of searching an archive for the mark that belongs to a time. */
export interface FoundMark {
  readonly position: MarkedPosition;
  /** Other marks that the wanted time may refer to, because the clock was set back. */
  readonly alternatives: readonly MarkedPosition[];
}

interface Candidate {
  readonly position: MarkedPosition;
  readonly toMs: number;
  /**
   * True if no mark in this sequence of increasing times is closer to the wanted time. Either this mark has exactly the
   * wanted time, or the next mark is after the wanted time.
   */
  isFinal: boolean;
}

interface BaseSearch {
  /** The candidate marks, in reverse order of writing. */
  readonly candidates: readonly Candidate[];
  /**
   * Set if the base directory is damaged, and the unreadable part may have a mark that is closer to the wanted time.
   */
  readonly damage?: OpError;
}

/** Returns the mark that was written last, whatever its time. Throws if a later mark may have been lost. */
export function findLastMark(archive: ArchiveReader): FoundMark | undefined {
  for (const base of archive.bases.toReversed()) {
    const { candidates, damage } = searchBase(archive, base, Number.POSITIVE_INFINITY);
    if (damage !== undefined) throw damage;
    if (candidates[0] !== undefined) return { position: candidates[0].position, alternatives: [] };
  }
  return undefined;
}

/**
 * Finds the latest mark that is not after `timeMs`. Throws if a closer mark may have been lost.
 *
 * If the archiver's clock was set back, it may have shown `timeMs` twice. The later occurrence is then preferred,
 * since the corrected clock is more likely right. But a mark whose time is exactly `timeMs` always wins.
 */
export function findMark(archive: ArchiveReader, timeMs: number): FoundMark | undefined {
  const candidates: Candidate[] = [];
  let damage: OpError | undefined;
  let closestMs = Number.NEGATIVE_INFINITY;
  for (const base of archive.bases.toReversed()) {
    const times = [...sampleBaseDirectoryTimes(archive.directory, base)];
    if (!overlaps(times, closestMs - SAMPLE_ERROR_MS, timeMs + SAMPLE_ERROR_MS)) continue;
    const search = searchBase(archive, base, timeMs);
    candidates.push(...search.candidates);
    // Damage in a neighbouring base must not prevent the export, unless its times show that the clock has jumped.
    const hasJumped = times.some((sampleMs, at) => sampleMs < (times[at - 1] ?? sampleMs));
    if (hasJumped || overlaps(times, closestMs, timeMs)) damage ??= search.damage;
    closestMs = Math.max(closestMs, ...search.candidates.map(({ toMs }) => toMs));
  }
  const close = candidates.filter(({ toMs }) => closestMs - toMs <= MARK_STALE_AFTER_MS);
  const chosen = close.find(({ toMs }) => toMs === timeMs) ?? close[0];
  if (damage !== undefined && !(chosen?.isFinal && timeMs - chosen.toMs <= MARK_STALE_AFTER_MS)) throw damage;
  if (chosen === undefined) return undefined;
  const writtenLater = candidates.slice(0, candidates.indexOf(chosen));
  const others = new Set([...writtenLater, ...close.filter((one) => one !== chosen && one.isFinal)]);
  return { position: chosen.position, alternatives: Array.from(others, ({ position }) => position) };
}

/** True if the period between the earliest and the latest of `times` overlaps the period from `fromMs` to `toMs`. */
function overlaps(times: readonly number[], fromMs: number, toMs: number): boolean {
  return times.some((timeMs) => timeMs <= toMs) && times.some((timeMs) => fromMs <= timeMs);
}

function searchBase(archive: ArchiveReader, base: string, timeMs: number): BaseSearch {
  const candidates: Candidate[] = [];
  let previous: Candidate | undefined;
  try {
    for (const position of archive.allCheckpoints(base)) {
      if (!isMarked(position)) continue;
      const toMs = Date.parse(position.mark.to);
      const mark = { position, toMs, isFinal: toMs === timeMs };
      if (toMs <= timeMs) {
        if (previous !== undefined && previous.toMs <= toMs) candidates.shift();
        candidates.unshift(mark);
      } else if (previous !== undefined) previous.isFinal = true;
      previous = mark;
    }
  } catch (error) {
    if (!isArchiveDamage(error)) throw error;
    if (previous === undefined) return { candidates, damage: error };
    const detail = `${errorDetailOf(error)}; the last intact mark before that is --at ${previous.position.mark.to}`;
    if (previous.toMs < timeMs) return { candidates, damage: copyError(error, { detail }) };
  }
  return { candidates };
}
