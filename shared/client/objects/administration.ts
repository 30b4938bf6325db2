/** The methods of an `ObjectClient` that need role admin. They are the same over gRPC and in `TestObjects`. */
import { invalidArgument } from "../../input/arguments.js";
import { BOOLEAN, DRY_RUN, FUNCTION, narrowing, OptionTable, STRING } from "../../input/option-table.js";
import type { ChangeBatch, ChangesOptions, ObjectChange } from "../../objects/changes.js";
import { checkObjectKey, type ObjectDefinition, type ObjectWatch } from "../../objects/define.js";
import { toAbortableWatch } from "../../objects/handle.js";
import {
  type AmendedCounts,
  createShardOperationCaller,
  type FailureReport,
  type ObjectInspection,
  type ObjectRecord,
  type RetryDropOrRemoveRequest,
  type TaskSelection,
} from "../../objects/operations.js";
import { describeWithoutContent } from "../../objects/order.js";
import type { ShardId } from "../../types/ids.js";
import {
  checkChangesOptions,
  type FeedKeyspaceAccess,
  type FeedOptions,
  FeedReader,
  type FullRecordChangeBatch,
} from "./feed-reader.js";
import {
  type FixedCallIdSender,
  type KeyspaceShardLookup,
  withRetryAfterSplit,
  writeImportPage,
} from "./import-route.js";
import { type ClientConnections, collectFailureReport, inspectObject } from "./inspect.js";
import { askEachShard, readShardPages } from "./successors.js";
import {
  type CallShardOperation,
  checkNoPendingWork,
  exportShards,
  type ImportCounts,
  type ImportOptions,
  type ImportTarget,
  importRecords,
  withRevisionsInExports,
} from "./transfer.js";

const SELECTION = new OptionTable<TaskSelection>({
  type: narrowing(STRING),
  key: narrowing(STRING),
  name: narrowing(STRING),
});
/** `key` and `all` may be undefined, because `remove` requires exactly one of them. */
const TARGET = new OptionTable(
  { type: narrowing(STRING), key: STRING, all: BOOLEAN },
  { hint: "dryRun belongs in the second argument" },
);
const AMEND_OPTIONS = new OptionTable({ dryRun: DRY_RUN }, { selects: true });
const RETRY_OPTIONS = new OptionTable({ ...AMEND_OPTIONS.rules, givenUp: BOOLEAN }, { selects: true });
const DROP_OPTIONS = new OptionTable({ ...AMEND_OPTIONS.rules, waiting: BOOLEAN, givenUp: BOOLEAN }, { selects: true });
const EXPORT_OPTIONS = new OptionTable({ revisions: BOOLEAN, force: BOOLEAN }, { selects: true });
export const IMPORT_OPTIONS = new OptionTable<ImportOptions>({
  replace: BOOLEAN,
  keepWork: BOOLEAN,
  dropRows: BOOLEAN,
  dryRun: DRY_RUN,
  placeOf: FUNCTION,
  onWarning: FUNCTION,
  onSkipped: FUNCTION,
});

/** The functions with which `Administration` finds the shards of one keyspace, and sends admin operations to them. */
export interface AdministrationParts extends KeyspaceShardLookup {
  links(): ClientConnections;
  feed(): Promise<FeedKeyspaceAccess>;
  /** Returns the hosts' wall-clock time in milliseconds since 1970. The method is absent if there are no hosts. */
  time?(): number;
  shardIds(): Promise<readonly ShardId[]>;
  /**
   * Creates a call id, with which the shard deduplicates retries, and passes `use` a function that sends admin
   * operations under that id.
   */
  withId<T>(shardId: ShardId, use: (send: FixedCallIdSender) => Promise<T>): Promise<T>;
}

/**
 * The base class of object clients, with their admin methods: `inspect`, `export`, `import`, the change feed and
 * others.
 */
export class Administration {
  readonly #parts: AdministrationParts;
  readonly #operate: CallShardOperation = createShardOperationCaller((call) => {
    const { shards, timeoutMs } = this.#parts.links();
    return shards.callObject(call, { timeoutMs });
  });

  /** @internal */
  constructor(parts: AdministrationParts) {
    this.#parts = parts;
  }

  /** Resolves to the stored data of one object, and its pending tasks. */
  async inspect(type: string, key: string): Promise<ObjectInspection> {
    checkObjectKey(key);
    return await inspectObject(this.#operate, await this.#parts.shardOf(key), { type, key });
  }

  /** Resolves to the failing tasks, and the calls that have failed recently. */
  async errors(selection: TaskSelection = {}): Promise<FailureReport> {
    SELECTION.check("errors", selection);
    const { type, key, name } = selection;
    if (key !== undefined) checkObjectKey(key);
    const shardIds = key === undefined ? await this.#parts.shardIds() : [await this.#parts.shardOf(key)];
    const links = { ...this.#parts.links(), successors: this.#parts.successors };
    return await collectFailureReport(links, this.#operate, shardIds, { type, key, name });
  }

  /** Yields all objects, or those of one type. */
  async *export(
    type?: string,
    options?: { readonly revisions?: boolean; readonly force?: boolean },
  ): AsyncGenerator<ObjectRecord> {
    EXPORT_OPTIONS.check("export", options);
    if (type !== undefined && typeof type !== "string") {
      throw invalidArgument(`the type of export is ${describeWithoutContent(type)}, expected its name`);
    }
    const operate = options?.revisions === true ? withRevisionsInExports(this.#operate) : this.#operate;
    const shardIds = await this.#parts.shardIds();
    // Revisions serve to correct objects in place, where they keep their work.
    if (options?.force !== true && options?.revisions !== true) {
      const statusOf = (shardId: ShardId) => this.#operate(shardId, "status", undefined);
      checkNoPendingWork(await askEachShard(this.#parts.successors, shardIds, statusOf), "force: true");
    }
    yield* exportShards(operate, shardIds, type, this.#parts.successors);
  }

  async import(
    objects: AsyncIterable<ObjectRecord> | Iterable<ObjectRecord>,
    options?: ImportOptions,
  ): Promise<ImportCounts> {
    IMPORT_OPTIONS.check("import", options);
    const replace = options?.replace === true;
    const parts = this.#parts;
    // Each page of records is sent with a call id, so that a retry cannot overwrite what a command has written since
    // the first attempt.
    const write: ImportTarget["write"] = (shardId, records, mode) =>
      parts.withId(shardId, (send) => writeImportPage(parts, send, shardId, { records, replace, mode }));
    return await importRecords(
      objects,
      {
        shardOf: (key) => this.#parts.shardOf(key),
        time: () => parts.time?.() ?? 0,
        write,
        keyspace: { shardIds: () => parts.shardIds(), successors: parts.successors, operate: this.#operate },
        operate: withRetryAfterSplit(parts, this.#operate),
      },
      options ?? {},
    );
  }

  /** Yields the changes of objects and rows, in batches. */
  changes<Type extends ObjectDefinition | string = string>(
    options: ChangesOptions<Type> = {},
  ): ObjectWatch<ChangeBatch<ObjectChange<Type>>> {
    const checked = checkChangesOptions(options);
    const batches: ObjectWatch<unknown> = toAbortableWatch((left) => this.#feed(checked, false, left));
    return batches as ObjectWatch<ChangeBatch<ObjectChange<Type>>>;
  }

  /** @internal */
  recordChanges(options: FeedOptions = {}): AsyncGenerator<FullRecordChangeBatch> {
    return this.#feed(options, true);
  }

  async *#feed(options: FeedOptions, asRecords: boolean, left?: AbortSignal): AsyncGenerator<FullRecordChangeBatch> {
    yield* new FeedReader(await this.#parts.feed(), options, asRecords).batches(left);
  }

  /** @internal */
  async setChangeLog(bound: number | true): Promise<number> {
    const set = (shardId: ShardId): Promise<number> => this.#operate(shardId, "changeLog", bound);
    return Math.min(...(await askEachShard(this.#parts.successors, await this.#parts.shardIds(), set)));
  }

  /** Runs failing tasks again now, or with `givenUp` refused tasks, and resolves to their number. */
  async retry(
    selection: TaskSelection = {},
    options?: { readonly givenUp?: boolean; readonly dryRun?: boolean },
  ): Promise<number> {
    SELECTION.check("retry", selection);
    RETRY_OPTIONS.check("retry", options);
    return (await this.#amend(selection, options?.givenUp ? "retryGivenUp" : "retry", options)).tasks;
  }

  /** Discards failing tasks, and resolves to their number. */
  async drop(
    selection: TaskSelection & { readonly type: string },
    options?: { readonly waiting?: boolean; readonly givenUp?: boolean; readonly dryRun?: boolean },
  ): Promise<number> {
    SELECTION.require("drop", selection);
    DROP_OPTIONS.check("drop", options);
    const { givenUp, waiting } = options ?? {};
    if (givenUp && waiting) throw invalidArgument("drop takes either waiting or givenUp");
    return (await this.#amend(selection, givenUp ? "dropGivenUp" : waiting ? "dropAll" : "drop", options)).tasks;
  }

  /** Removes one object, or all of a type, without running their code. */
  async remove(
    target: { readonly type: string; readonly key: string } | { readonly type: string; readonly all: true },
    options?: { readonly dryRun?: boolean },
  ): Promise<AmendedCounts> {
    TARGET.require("remove", target);
    AMEND_OPTIONS.check("remove", options);
    const key = "key" in target ? target.key : undefined;
    if ((key === undefined) !== ("all" in target && target.all === true)) {
      throw invalidArgument("remove needs either a key, or all: true");
    }
    return await this.#amend({ type: target.type, key }, "remove", options);
  }

  /** @internal */
  async *storedKeys(type: string, prefix = "", onlyRefused = false): AsyncGenerator<string> {
    const read = async (shardId: ShardId, after: string | undefined) => {
      if (onlyRefused) return await this.#operate(shardId, "refused", { type, after, prefix });
      const page = await this.#operate(shardId, "keys", { type, after, prefix });
      return { page, next: page.at(-1) };
    };
    for await (const keys of readShardPages(this.#parts.successors, await this.#parts.shardIds(), read)) yield* keys;
  }

  async #amend(
    { type, key, name }: TaskSelection,
    action: RetryDropOrRemoveRequest["action"],
    { dryRun = false }: { readonly dryRun?: boolean } = {},
  ): Promise<AmendedCounts> {
    const counts = { tasks: 0, objects: 0 };
    const shardIds = key === undefined ? await this.#parts.shardIds() : [await this.#parts.shardOf(key)];
    const amend = async (shardId: ShardId, from: RetryDropOrRemoveRequest["from"]) => {
      const page = await this.#operate(shardId, "amend", { type, key, name, action, dryRun, from });
      return { page, next: page.next };
    };
    for await (const page of readShardPages(this.#parts.successors, shardIds, amend)) {
      counts.tasks += page.tasks;
      counts.objects += page.objects;
    }
    return counts;
  }
}
