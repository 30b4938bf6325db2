/**
 * Two readers of the change feed in the simulator of objects, one configured like a user's and one like the archive's,
 * and the client of the shelves that they follow besides all other objects. They run the real client of the feed. Now
 * and then a reader stops, stays away, and starts again from an older cursor with the mirror that it has.
 *
 * Invariants:
 * - When the faults have ended, a reader that only waits gets a mirror that equals the export. It then sends no request.
 * - At `caughtUp` a reader has each import that was acknowledged before it asked. There, and at each mark, every shelf
 *   has the rows of its state.
 * - Within one loop no revision falls.
 * - A cursor expires if its changes were trimmed, and only if it is further behind than the bound of the log.
 * - No log is much larger than that bound.
 */

import assert from "node:assert/strict";
import { Readable } from "node:stream";
import { FEED_PAGE_LIMITS } from "../../../nodehost/objects/feed/feed-page-builder.js";
import { decodeFeedPosition } from "../../../nodehost/objects/feed/feed-position.js";
import { decodeFeedCursor } from "../../../shared/client/objects/feed-cursor.js";
import { type FeedKeyspaceAccess, FeedReader } from "../../../shared/client/objects/feed-reader.js";
import { exportShards } from "../../../shared/client/objects/transfer.js";
import { pause } from "../../../shared/env/env.js";
import { hasErrorReason, isOpError } from "../../../shared/errors.js";
import { ImportRecordResult } from "../../../shared/objects/imports.js";
import { decodeValue, encodeValue } from "../../../shared/objects/value.js";
import { all } from "../../kit/data-model.js";
import { mode } from "../../kit/import-target.js";
import { Mirror } from "../../kit/mirror.js";
import type { SimObjects } from "./sim-objects.js";
import { type SimRegistry, shardIn } from "./sim-registry.js";

const SHELVES = 16;
const BOUNDS = [1024, 4096, 16_384, 65_536];
/** So small that objects and listings take several pages. */
const SMALL_PAGE = { objects: 12, keys: 50, logBytes: 1_500 };
/** With these pages a reader usually has a backlog. It would keep falling out of a smaller log. */
const TINY_PAGE = { objects: 4, keys: 20, logBytes: 500 };
const TINY_PAGE_BOUND_MIN = 16_384;
/** Two segments, each with a largest item. */
const OVERSHOOT_BYTES = 2_000;

export type FeedSituation =
  "reader caught up" | "reader went back" | "cursor expired" | "staged import" | "backlog page";

export class FeedReaders {
  readonly #objects: SimObjects;
  readonly #registry: SimRegistry;
  readonly #count: (situation: FeedSituation) => void;
  readonly #closed = new AbortController();
  readonly #mirrors = [new Mirror(false), new Mirror(true)];
  readonly #failures: unknown[] = [];
  readonly #page = { ...FEED_PAGE_LIMITS };
  /** Shelves that an import has made, and that nothing changes afterwards. */
  readonly #lasting: string[] = [];
  readonly #bound: number;
  #imports = 0;
  #requests = 0;
  #isTroubled = true;

  constructor(objects: SimObjects, registry: SimRegistry, count: (situation: FeedSituation) => void) {
    this.#objects = objects;
    this.#registry = registry;
    this.#count = count;
    this.#bound = BOUNDS[this.#int(BOUNDS.length)] ?? 0;
  }

  /** The first shelves are older than the log, so only a listing finds them. */
  async begin(): Promise<void> {
    if (this.#int(4) > 0) Object.assign(FEED_PAGE_LIMITS, this.#bound < TINY_PAGE_BOUND_MIN ? SMALL_PAGE : TINY_PAGE);
    await Promise.all(Array.from({ length: SHELVES }, (_, at) => this.#import(at % 2 === 0 ? `${at}` : undefined)));
    await this.#setBound(this.#bound);
    for (const [at, mirror] of this.#mirrors.entries()) {
      this.#read(mirror, at === 1).catch((error: unknown) => this.#failures.push(error));
    }
  }

  async call(): Promise<void> {
    const [objects, key, drawn] = [this.#objects, `${this.#int(SHELVES)}`, this.#int(16)];
    const step = () => objects.send({ ...objects.callOf(key, "step", [this.#int(1e6)]), type: "shelf" });
    const remove = { action: "remove", type: "shelf", key, dryRun: false } as const;
    if (drawn < 2)
      await this.#import(drawn === 0 ? key : undefined).catch((error: unknown) =>
        assert.ok(hasErrorReason(error, "wasSplit"), String(error)),
      );
    else if (drawn === 2) await objects.operate(shardIn(this.#registry.ranges, key), "amend", remove);
    // Two commands of one turn can remove an object and make it again in one outcome.
    else await Promise.all([step(), step()]);
  }

  /** The readers do not stop any more. */
  calm(): void {
    this.#isTroubled = false;
  }

  /** Call it when nothing changes any more. It turns the log off, and removes the shelves. */
  async check(): Promise<void> {
    // The last change may have been a moment ago, and a reader asks once more after it.
    await this.#objects.pause(500);
    const requests = this.#requests;
    await this.#objects.pause(1_500);
    assert.equal(this.#requests, requests, "an idle reader polls");
    for (const failure of this.#failures) throw failure;
    const shardIds = this.#registry.ranges.map(({ shardId }) => shardId);
    const [mirror = assert.fail(), archive = assert.fail()] = this.#mirrors;
    const records = await all(exportShards(this.#objects.operate, shardIds, undefined));
    await archive.checkEquals(Readable.from(records));
    // A user's mirror has the tills migrated, unlike the export. release-run.ts checks such mirrors.
    for (const name of mirror.objects.keys()) if (name.startsWith("till ")) mirror.objects.delete(name);
    await mirror.checkEquals(Readable.from(records.filter(({ type }) => type !== "till")));
    for (const { changeLog: log } of this.#objects.machines(shardIds)) {
      assert.ok(
        log !== undefined && log.end - log.start <= 1.125 * this.#bound + OVERSHOOT_BYTES,
        "a log exceeds its bound",
      );
    }
    this.close();
    await this.#setBound(0);
    for (const shardId of shardIds) await this.#claimStaged(shardId);
    for (const shardId of shardIds)
      await this.#objects.operate(shardId, "amend", { action: "remove", type: "shelf", dryRun: false });
    await this.#objects.pause(500);
  }

  close(): void {
    this.#closed.abort();
    Object.assign(FEED_PAGE_LIMITS, this.#page);
  }

  #int(bound: number): number {
    return this.#objects.cluster.world.random.int(bound);
  }

  /** The rows of an import that a split has overtaken would stay until long after the run. */
  async #claimStaged(shardId: number): Promise<void> {
    for (const id of this.#objects.machines([shardId])[0]?.data.stagedIds(this.#imports) ?? []) {
      const collections = [{ name: "left", last: 0, rows: [], staged: { id, parts: 1 } }];
      const records = [{ type: "shelf", key: id, state: encodeValue({}, "state"), collections }];
      await this.#objects.operate(shardId, "import", { records, replace: true, mode });
    }
  }

  async #setBound(bytes: number): Promise<void> {
    for (const { shardId } of this.#registry.ranges) await this.#objects.operate(shardId, "changeLog", bytes);
  }

  async #import(replaced: string | undefined): Promise<void> {
    const id = `import ${++this.#imports}`;
    const key = replaced ?? id;
    const [shardId, { operate }] = [shardIn(this.#registry.ranges, key), this.#objects];
    const rows = Array.from({ length: 1 + this.#int(60) }, (_, at) => [at + 1, encodeValue(1, "row")] as const);
    const isStaged = this.#int(2) === 0;
    if (isStaged) await operate(shardId, "stage", { type: "shelf", collection: "left", id, part: 0, rows });
    const left = { name: "left", last: 0, ...(isStaged ? { rows: [], staged: { id, parts: 1 } } : { rows }) };
    const record = {
      type: "shelf",
      key,
      state: encodeValue({ sum: rows.length, note: 0 }, "state"),
      collections: [left],
    };
    if (
      (await operate(shardId, "import", { records: [record], replace: true, mode }))[0] === ImportRecordResult.Skipped
    )
      return;
    if (replaced === undefined) this.#lasting.push(`shelf ${key}`);
    if (isStaged) this.#count("staged import");
  }

  async #read(mirror: Mirror, asRecords: boolean): Promise<void> {
    const cursors: string[] = [];
    while (!this.#closed.signal.aborted) {
      try {
        await this.#loop(mirror, cursors, asRecords);
        if (this.#isTroubled) this.#count("reader went back");
        cursors.length = Math.max(1, cursors.length - this.#int(this.#int(4) === 0 ? 20 : 4));
        await this.#objects.pause(this.#int(this.#int(4) === 0 ? 2_000 : 100));
      } catch (error) {
        if (!isOpError(error) || error.code !== "DL_ERR_CURSOR_EXPIRED") throw error;
        this.#checkBehind(cursors.at(-1), error);
        this.#count("cursor expired");
        mirror.objects.clear();
        cursors.length = 0;
      }
    }
  }

  async #loop(mirror: Mirror, cursors: string[], asRecords: boolean): Promise<void> {
    let acknowledged = [...this.#lasting];
    mirror.revisions.clear();
    const isTrimmed = this.#isTrimmed(cursors.at(-1));
    for await (const batch of new FeedReader(this.#port(), { after: cursors.at(-1) }, asRecords).batches()) {
      assert.ok(!isTrimmed, "a reader continues although its next changes were trimmed");
      mirror.apply(batch.changes);
      cursors.push(batch.cursor);
      if (batch.caughtUp || batch.mark !== undefined) mirror.checkShelves();
      if (batch.caughtUp) {
        for (const name of acknowledged) assert.ok(mirror.objects.has(name), `a reader has caught up without ${name}`);
        this.#count("reader caught up");
      }
      if (this.#isTroubled && this.#int(12) === 0) return;
      if (this.#isTroubled) await this.#objects.pause(this.#int(300));
      acknowledged = [...this.#lasting];
    }
  }

  #isTrimmed(cursor: string | undefined): boolean {
    const positions =
      cursor === undefined ? [] : [...decodeFeedCursor(cursor, undefined).values()].map(decodeFeedPosition);
    return positions.some(({ shardId, offset }) =>
      this.#objects.machines([shardId]).some(({ changeLog }) => offset < (changeLog?.start ?? 0)),
    );
  }

  #checkBehind(cursor: string | undefined, error: Error): void {
    const logs = this.#objects.machines().flatMap(({ changeLog }) => changeLog ?? []);
    const positions = [...decodeFeedCursor(cursor, undefined).values()].map(decodeFeedPosition);
    const isBehind = positions.some(({ logId, offset }) =>
      logs.some(({ id, end }) => id === logId && end - offset > this.#bound),
    );
    assert.ok(isBehind, `a cursor within the bound of the log has expired: ${error.message}`);
  }

  /** Each loop begins with ranges of any age, and learns of splits only from refusals. */
  #port(): FeedKeyspaceAccess {
    const [objects, registry] = [this.#objects, this.#registry];
    let ranges = registry.anyRanges();
    return {
      route: {
        call: (call) => {
          this.#requests += 1;
          if (Object(decodeValue(call.args)).backlog !== undefined) this.#count("backlog page");
          return objects.send(call, this.#int(3));
        },
        watch: (...args) => registry.watch(...args),
      },
      async successors(_, error) {
        if (!hasErrorReason(error, "wasSplit")) throw error;
        ranges = registry.ranges;
        return [];
      },
      closed: this.#closed.signal,
      shards: async () => ranges,
      now: () => objects.cluster.world.wallClockMs,
      sleep: (ms, signal) => pause(objects.cluster.env.timers, ms, signal),
    };
  }
}
