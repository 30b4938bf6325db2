/**
 * Prefetches the records that log entries will touch, before an on-disk state machine applies the entries. Some keys
 * are known only from other records: a row's key, for example, comes from its object. The records with such keys are
 * fetched in a second pass.
 *
 * Invariant: prefetching changes no state. Missing a key, or fetching a key needlessly, only costs time.
 */
import { MalformedError } from "../../../shared/codec/bytes.js";
import { encodeSortableNumber, SORTABLE_NUMBER_CHARS } from "../../../shared/objects/order.js";
import { ValueReader } from "../../../shared/objects/value.js";
import type { SmEntry } from "../../rsm/state-machine.js";
import { FIRE_TIMERS_ENTRY_LIMITS } from "./apply-tasks.js";
import { readIndexBuildPage } from "./formats/data-changes.js";
import { EntryKind, OUTCOME_ENTRY_KINDS, readEntryKind } from "./formats/entry.js";
import { type DecodedOutcome, OutcomesEntryReader, StateChangeKind } from "./formats/outcome.js";
import { readSentEnvelope, readSentPlainMessage } from "./formats/sent-message.js";
import { TaskKind } from "./formats/task.js";
import type { ShardData } from "./stores/shard-data.js";
import { readTimer, TIMER_ROW_PREFIX } from "./stores/timer-rows.js";

type Data = Pick<ShardData, "tables" | "indexesOf">;

/**
 * Starts loading the records that these entries need. Returns undefined if all are in memory. Fails on corrupt data.
 */
export function prefetchRecordsForEntries(data: Data, entries: readonly SmEntry[]): Promise<void> | undefined {
  const prefetch = new EntryPrefetch(data);
  for (const { cmd } of entries) {
    try {
      prefetch.add(new ValueReader(cmd));
    } catch (error) {
      if (!(error instanceof MalformedError)) throw error;
    }
  }
  return prefetch.finish();
}

class EntryPrefetch {
  readonly #data: Data;
  readonly #waits = new Set<Promise<void> | undefined>();
  /** Steps that run after the current prefetches have finished, because they need the prefetched records. */
  readonly #later: (() => void)[] = [];

  constructor(data: Data) {
    this.#data = data;
  }

  add(r: ValueReader): void {
    const kind = readEntryKind(r);
    if (OUTCOME_ENTRY_KINDS.includes(kind)) this.#outcomes(new OutcomesEntryReader(r, 0, kind, (type) => type));
    else if (kind === EntryKind.Fire) this.#dueTimers(r.varint());
    else if (kind === EntryKind.IndexPage || kind === EntryKind.IndexScan) {
      const { type, objects } = readIndexBuildPage(r, kind);
      for (const { key } of objects) this.#object({ type, key });
    } else if (kind === EntryKind.Messages || kind === EntryKind.Envelopes) {
      // Skip the id of the sending shard. Prefetch the target objects, which the runner reads as soon as the entry is
      // applied.
      r.varint();
      for (const message of r.items(kind === EntryKind.Messages ? readSentPlainMessage : readSentEnvelope))
        this.#object(message);
    }
  }

  finish(): Promise<void> | undefined {
    this.#waits.delete(undefined);
    if (this.#waits.size > 0) {
      const round = Promise.all(this.#waits);
      this.#waits.clear();
      return round.then(() => this.finish());
    }
    if (this.#later.length === 0) return undefined;
    for (const step of this.#later.splice(0)) step();
    return this.finish();
  }

  #outcomes(entry: OutcomesEntryReader): void {
    const add = (outcome: DecodedOutcome): boolean => {
      const { data, taskChanges, stateChange } = outcome;
      this.#object(outcome);
      if (data || taskChanges || stateChange === StateChangeKind.Removed) this.#later.push(() => this.#rowsOf(outcome));
      return true;
    };
    for (let left = entry.count; left > 0; left--) entry.next(add);
  }

  /**
   * Prefetches the rows, index entries and timers that an outcome changes. shard-data.ts has the layout of their keys.
   */
  #rowsOf({ type, key, data, taskChanges = [] }: DecodedOutcome): void {
    const { collections = [], entries = [], incarnation = 0 } = this.#data.tables.objects.get(type, key)?.refs ?? {};
    for (const { name, rows } of data?.collections ?? []) {
      const head = collections.find((one) => one.name === name);
      if (head !== undefined) for (const [rowKey] of rows) this.#row("rows", encodeSortableNumber(head.id) + rowKey);
    }
    const values = data?.indexed?.values ?? [];
    const next = this.#data.indexesOf(type).flatMap(({ start }, at) => (values[at] ? start + values[at] : []));
    for (const entry of entries) if (!next.includes(entry)) this.#row("entries", entry + key);
    for (const entry of next) if (!entries.includes(entry)) this.#row("entries", entry + key);
    for (const { kind, label } of taskChanges) {
      if (kind !== TaskKind.Effect) this.#row(TIMER_ROW_PREFIX, encodeSortableNumber(incarnation) + label);
    }
  }

  #dueTimers(timeMs: number): void {
    const { rows } = this.#data.tables;
    for (const due of rows.keys("due", { to: encodeSortableNumber(timeMs + 1) }, FIRE_TIMERS_ENTRY_LIMITS.timers)) {
      const key = due.slice(SORTABLE_NUMBER_CHARS);
      this.#row(TIMER_ROW_PREFIX, key);
      this.#later.push(() => this.#object(readTimer(key, rows.get(TIMER_ROW_PREFIX, key) ?? "")));
    }
  }

  #object({ type, key }: { readonly type: string; readonly key: string }): void {
    this.#waits.add(this.#data.tables.objects.prefetch(type, key));
  }

  #row(prefix: string, key: string): void {
    this.#waits.add(this.#data.tables.rows.prefetch(prefix, key));
  }
}
