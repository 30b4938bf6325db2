/**
 * SQLite as an on-disk state machine, as in rqlite: each replica has a database file of its own, and runs the same
 * statements in the same order. This file knows no application: copy it into your project, and give it a Schema.
 *
 * A call is a JSON array: the name of a command or query, and then its parameters. Calls and rows keep the types of
 * SQLite: `1` is an INTEGER with all its 64 bits, `1.0` a REAL, and `{"$blob":"AQI="}` a BLOB in base64.
 *
 * Clients send no SQL, because one `random()` or `datetime('now')` would make the replicas differ. A command that needs
 * a time or an id takes it as a parameter. Keep rowids far below 2^63, where SQLite begins to choose them at random.
 */
import { createHash } from "node:crypto";
import { once } from "node:events";
import { createReadStream } from "node:fs";
import { open, rename, rm, writeFile } from "node:fs/promises";
import * as path from "node:path";
import { backup, DatabaseSync, type StatementSync } from "node:sqlite";
import { setImmediate } from "node:timers/promises";
import { Worker } from "node:worker_threads";
import {
  type KeyFilter,
  type OnDiskStateMachine,
  OpError,
  type Result,
  type SmEntry,
  type SnapshotSink,
  type SnapshotSource,
} from "drumline";

export type SqlValue = string | number | bigint | Uint8Array | null;
export type Row = Readonly<Record<string, SqlValue>>;

/**
 * One statement, or a list of statements that share their parameters and succeed or fail together.
 * A parameter that a call leaves out is NULL.
 */
type Statements = Readonly<Record<string, string | readonly string[]>>;

/** Replicas replay old commands, so a release never changes or removes any of this, except for the queries. */
export interface Schema {
  /** Creates the database. A later table, index or trigger needs a command in `added`. */
  readonly tables: string;
  /** The commands of the first release. They must be deterministic. */
  readonly commands: Statements;
  /**
   * The commands of later releases. Each is refused until the command `["enable", name]`. Send that when every host
   * has the release. The query `["commands"]` lists the commands in the code of the replica that answers.
   */
  readonly added?: Statements;
  readonly queries: Readonly<Record<string, string>>;
  /**
   * The named parameter by which calls are routed. A call that gives it as a string must touch only the rows of that key.
   * Watches then sleep through the commands of other keys.
   */
  readonly key?: string;
  /**
   * The tables whose rows belong to a key, which lets the shard be split. Each needs a column that is named like `key`, and
   * an index that begins with it. Both new shards get all rows of the other tables.
   */
  readonly tablesWithKey?: readonly string[];
}

/**
 * The `value` of a refused command, whose `data` is the reason. Otherwise `value` counts the changed rows, and `data`
 * has the rows that the statements return, if there are any.
 */
export const REFUSED = -1;

/** Result codes of SQLite that depend only on the statement and the data: ERROR, TOOBIG, CONSTRAINT, MISMATCH, RANGE. */
const SAME_EVERYWHERE = [1, 18, 19, 20, 25];
const SQLITE_FULL = 13;
/** CORRUPT and NOTADB. */
const DAMAGED = [11, 26];

/** Runs in a thread of its own, because it reads the whole file in one synchronous call. */
const INTEGRITY_CHECK = `
  const { parentPort, workerData } = process.getBuiltinModule("node:worker_threads");
  const database = new (process.getBuiltinModule("node:sqlite").DatabaseSync)(workerData, { readOnly: true });
  parentPort.postMessage(database.prepare("PRAGMA integrity_check(1)").get().integrity_check);`;

export class SqlMachine implements OnDiskStateMachine {
  readonly #schema: Schema;
  readonly #commands: Statements;
  readonly #file: string;
  readonly #writer = new Connection();
  /** Read-only, because a query that writes would change one replica alone. */
  readonly #reader = new Connection();
  /** Without `tablesWithKey` there is no such method, so the masters refuse a split. */
  readonly retain?: (keeps: KeyFilter, signal: AbortSignal) => Promise<void>;

  constructor(schema: Schema, directory: string) {
    this.#schema = schema;
    this.#commands = { ...schema.commands, ...schema.added, enable: "INSERT OR IGNORE INTO enabled VALUES (?)" };
    this.#file = path.join(directory, "data.db");
    if (schema.tablesWithKey !== undefined) this.retain = (keeps, signal) => this.#retain(keeps, signal);
  }

  async open(): Promise<number> {
    for (const left of ["saved", "received"]) await rm(`${this.#file}.${left}`, { force: true });
    const writer = this.#writer;
    writer.open(this.#file, { readOnly: false });
    // Commits need no flush of their own: after a crash, Drumline's log has everything since the last `sync`.
    writer.database.exec("PRAGMA journal_mode = WAL; PRAGMA synchronous = NORMAL");
    const hasTable = (name: string): boolean =>
      writer.all("SELECT 1 FROM sqlite_schema WHERE name = ?", name).length > 0;
    if (!hasTable("enabled")) {
      writer.all("BEGIN");
      // A database of Drumline 0.6's example has the application's tables and `applied`, and lacks only `enabled`.
      if (!hasTable("applied"))
        writer.database.exec(`${this.#schema.tables};\nCREATE TABLE applied AS SELECT 0 AS entry`);
      writer.database.exec("CREATE TABLE enabled (name TEXT PRIMARY KEY) WITHOUT ROWID");
      for (const name of ["enable", ...Object.keys(this.#schema.commands)])
        writer.all("INSERT INTO enabled VALUES (?)", name);
      writer.all("COMMIT");
    }
    this.#reader.open(this.#file, { readOnly: true });
    return Number(writer.all("SELECT entry FROM applied")[0]?.["entry"]);
  }

  update(entries: readonly SmEntry[]): readonly Result[] {
    try {
      return entries.map((entry) => this.#apply(entry));
    } catch (error) {
      // Drumline closes the machine, which rolls back. After ENOSPC it opens a new one until there is space.
      throw withDiskFullCode(error);
    }
  }

  /**
   * Rows and index change in one transaction, so a crash keeps either both or neither. Each command has its own, because
   * a deferred constraint fails only at COMMIT, and a trigger may roll back the whole transaction.
   */
  #apply({ index, cmd }: SmEntry): Result {
    const writer = this.#writer;
    // This also resets `last_insert_rowid()` and `changes()`, which would differ on a replica that has restarted.
    const storeIndex = (): Row[] => writer.all("REPLACE INTO applied (rowid, entry) VALUES (1, ?)", BigInt(index));
    try {
      writer.all("BEGIN");
      storeIndex();
      const result = this.#run(parseCall(cmd));
      writer.all("COMMIT");
      return result;
    } catch (error) {
      // An error of this replica's disk must not become a result.
      if (!(error instanceof WrongCall) && !SAME_EVERYWHERE.includes(codeOf(error))) throw error;
      if (writer.database.isTransaction) writer.all("ROLLBACK");
      storeIndex();
      return { value: REFUSED, data: Buffer.from(Object(error).message) };
    }
  }

  #run(call: Call): Result {
    const writer = this.#writer;
    // The database decides which commands exist, so old and new code refuse the same calls, in the same words.
    const isEnabled = writer.all("SELECT 1 FROM enabled WHERE name = ?", call.name).length > 0;
    const statements = isEnabled ? statementsOf(call, this.#commands) : undefined;
    if (statements === undefined) throw new WrongCall("no command of this name is enabled");
    const count = (): Row => writer.all("SELECT changes() AS last, total_changes() AS total")[0] ?? {};
    let value = 0;
    const rows = statements.flatMap((sql) => {
      const before = count();
      const returned = writer.call(sql, call);
      const after = count();
      // After a statement that cannot change rows, `changes()` is still that of the one before.
      if (after["total"] !== before["total"]) value += Number(after["last"]);
      return returned;
    });
    return rows.length === 0 ? { value } : { value, data: Buffer.from(toJson(rows)) };
  }

  /** Answers with the rows as JSON. */
  lookup(query: unknown): string {
    const call = parseCall(query);
    if (call.name === "commands") return toJson(Object.keys(this.#commands));
    const { queries } = this.#schema;
    const [sql] = statementsOf(call, queries) ?? [];
    if (sql === undefined) throw new WrongCall(`a query must begin with one of ${Object.keys(queries).join(", ")}`);
    return toJson(this.#reader.call(sql, call));
  }

  keyOfQuery(call: unknown): string | undefined {
    try {
      const key = parseCall(call).named[`:${this.#schema.key}`];
      return typeof key === "string" ? key : undefined;
    } catch {
      return undefined;
    }
  }

  changedKeys(cmd: Uint8Array, { value }: Result): readonly string[] | undefined {
    if (value === REFUSED) return [];
    const key = this.keyOfQuery(cmd);
    return key === undefined ? undefined : [key];
  }

  /** Runs in one transaction, and lets the host's other shards work between the keys. */
  async #retain(keeps: KeyFilter, signal: AbortSignal): Promise<void> {
    const { key, tablesWithKey = [] } = this.#schema;
    let yieldedMs = performance.now();
    this.#writer.all("BEGIN");
    try {
      for (const table of tablesWithKey) {
        for (const { one = null } of this.#writer.all(
          `SELECT DISTINCT ${key} AS one FROM ${table} WHERE ${key} NOT NULL`,
        )) {
          if (!keeps(one instanceof Uint8Array ? one : String(one)))
            this.#writer.all(`DELETE FROM ${table} WHERE ${key} = ?`, one);
          if (performance.now() - yieldedMs < 5) continue;
          await setImmediate(undefined, { signal });
          yieldedMs = performance.now();
        }
      }
      this.#writer.all("COMMIT");
    } catch (error) {
      if (this.#writer.database.isTransaction) this.#writer.all("ROLLBACK");
      throw withDiskFullCode(error);
    }
  }

  /** The pages in use. The file itself does not shrink when rows are deleted. */
  getSizeBytes(): number {
    const sql =
      "SELECT (page_count - freelist_count) * page_size AS bytes FROM pragma_page_count, pragma_freelist_count, pragma_page_size";
    return Number(this.#reader.all(sql)[0]?.["bytes"]);
  }

  /** SQLite flushes the main file by itself when it moves commits there. */
  async sync(): Promise<void> {
    await flush(`${this.#file}-wal`);
    await flush(path.dirname(this.#file));
  }

  /** A further connection keeps seeing this moment while its transaction is open. The first read begins that. */
  prepareSnapshot(): DatabaseSync {
    const reader = new DatabaseSync(this.#file, { readOnly: true });
    reader.exec("BEGIN; SELECT entry FROM applied");
    return reader;
  }

  /** The snapshot is a database file, with the index in it. SQLite makes the copy outside of this thread. */
  async saveSnapshot(prepared: unknown, sink: SnapshotSink, signal: AbortSignal): Promise<void> {
    const [reader, copy] = [prepared as DatabaseSync, `${this.#file}.saved`];
    try {
      signal.throwIfAborted();
      await backup(reader, copy);
      for await (const chunk of createReadStream(copy, { signal })) await sink.write(chunk);
    } finally {
      reader.close();
      await rm(copy, { force: true });
    }
  }

  /** A crash leaves the old database, the new one, or none, whose index is 0. */
  async recoverFromSnapshot(source: SnapshotSource, signal: AbortSignal): Promise<void> {
    const received = `${this.#file}.received`;
    await writeFile(received, source, { signal, flush: true });
    this.close();
    // The write-ahead log of the old file must never meet the new one.
    for (const suffix of ["", "-wal", "-shm"]) await rm(this.#file + suffix, { force: true });
    await flush(path.dirname(this.#file));
    await rename(received, this.#file);
    await this.open();
  }

  close(): void {
    this.#reader.close();
    this.#writer.close();
  }

  /** SQLite has no checksums. It checks the structure of the file, and compares each table with its indexes. */
  async verifyData(signal: AbortSignal): Promise<void> {
    await using worker = new Worker(INTEGRITY_CHECK, { eval: true, workerData: this.#file });
    const [verdict] = await once(worker, "message", { signal }).catch((error) => {
      if (DAMAGED.includes(codeOf(error))) return [error.message];
      throw error;
    });
    if (verdict !== "ok") throw new OpError("DL_ERR_LOGDB_CORRUPT", `${this.#file}: ${verdict}`);
  }

  /** It reads all rows. A large database needs a hash that `update` keeps up to date. */
  getHash(): string {
    const hash = createHash("sha256");
    const tables = "SELECT name FROM sqlite_schema WHERE type = 'table' AND name != 'applied' ORDER BY name";
    for (const { name } of this.#reader.all(tables)) {
      hash.update(`${name}`);
      const rows = this.#reader.prepare(`SELECT * FROM "${String(name).replaceAll('"', '""')}" NOT INDEXED`);
      for (const row of rows.iterate()) hash.update(toJson(row));
    }
    return hash.digest("hex");
  }
}

/** Undefined if the name is unknown. Throws WrongCall for a misspelt parameter, which would leave a NULL. */
function statementsOf({ name, named }: Call, all: Statements): readonly string[] | undefined {
  if (!Object.hasOwn(all, name)) return undefined;
  const statements = [all[name] ?? []].flat();
  const used: readonly string[] = statements.join(" ").match(/:\w+/g) ?? [];
  if (Object.keys(named).every((key) => used.includes(key))) return statements;
  throw new WrongCall(`the named parameters of ${name} are: ${[...new Set(used)].join(", ") || "none"}`);
}

/** The primary result code of an error of SQLite. */
function codeOf(error: unknown): number {
  return Object(error).errcode & 0xff;
}

function withDiskFullCode(error: unknown): unknown {
  return codeOf(error) === SQLITE_FULL ? Object.assign(Object(error), { code: "ENOSPC" }) : error;
}

async function flush(file: string): Promise<void> {
  const handle = await open(file, "r");
  await handle.sync().finally(() => handle.close());
}

/** A connection to a SQLite database, with its prepared statements. */
class Connection {
  #database: DatabaseSync | undefined;
  readonly #prepared = new Map<string, StatementSync>();

  get database(): DatabaseSync {
    if (this.#database === undefined) throw new Error("the database is not open");
    return this.#database;
  }

  open(file: string, options: { readonly readOnly: boolean }): void {
    this.#database = new DatabaseSync(file, options);
  }

  all(sql: string, ...values: Call["values"]): Row[] {
    return this.prepare(sql).all({}, ...values);
  }

  call(sql: string, { named, values }: Call): Row[] {
    return this.prepare(sql).all(named, ...values);
  }

  prepare(sql: string): StatementSync {
    const known = this.#prepared.get(sql);
    if (known !== undefined) return known;
    const statement = this.database.prepare(sql);
    // SQLite would ignore the text after the first statement.
    if (sql.slice(statement.sourceSQL.length).trim() !== "") throw new WrongCall("several statements must be a list");
    statement.setReadBigInts(true);
    statement.setAllowBareNamedParameters(false);
    statement.setAllowUnknownNamedParameters(true);
    this.#prepared.set(sql, statement);
    return statement;
  }

  close(): void {
    this.#prepared.clear();
    this.#database?.close();
    this.#database = undefined;
  }
}

// Calls and rows as JSON.

/** Far more would overflow the stack, and so stop every replica. */
const PARAMETERS_MAX = 1_000;
const USAGE = `a call must be a JSON array: a name, and then up to ${PARAMETERS_MAX} values or one object of named values`;

/** The types of ES2025 lack these features. */
const json = JSON as unknown as {
  parse(text: string, revive: (key: string, value: unknown, context: { source?: string }) => unknown): unknown;
  rawJSON(text: string): unknown;
};

/** A call that every replica refuses alike. */
class WrongCall extends Error {}

interface Call {
  readonly name: string;
  /** For `?`, as in `["lend", 7]`. */
  readonly values: readonly SqlValue[];
  /** For `:id`, as in `["lend", {"id": 7}]`. The keys have the colon. */
  readonly named: Readonly<Record<string, SqlValue>>;
}

/** Throws WrongCall. */
function parseCall(call: unknown): Call {
  let parts: unknown;
  try {
    parts = json.parse(call instanceof Uint8Array ? Buffer.from(call).toString() : String(call), revive);
  } catch {
    throw new WrongCall(USAGE);
  }
  const [name, ...values] = Array.isArray(parts) ? parts : [];
  const isNamed = values.length === 1 && values[0] !== null && Object.getPrototypeOf(values[0]) === Object.prototype;
  const named = Object.fromEntries(Object.entries(isNamed ? values.pop() : {}).map(([key, one]) => [`:${key}`, one]));
  const all = [...values, ...Object.values(named)];
  if (typeof name !== "string" || all.length > PARAMETERS_MAX || !all.every(isValue)) throw new WrongCall(USAGE);
  return { name, values, named: named as Call["named"] };
}

function toJson(rows: unknown): string {
  return JSON.stringify(rows, (_key, value: unknown) => {
    if (value instanceof Uint8Array) return { $blob: Buffer.from(value).toString("base64") };
    if (typeof value === "bigint") return json.rawJSON(String(value));
    if (typeof value !== "number") return value;
    return json.rawJSON(
      String(value)
        .replace(/^-?\d+$/, "$&.0")
        .replace("Infinity", "9e999"),
    );
  });
}

/** `node:sqlite` binds every number as a REAL. As in SQL, digits that exceed 64 bits are a REAL, too. */
function revive(_key: string, value: unknown, { source = "" }: { source?: string }): unknown {
  if (/^-?\d{1,19}$/.test(source) && BigInt.asIntN(64, BigInt(source)) === BigInt(source)) return BigInt(source);
  const { $blob } = Object(value);
  if (typeof $blob !== "string") return value;
  const bytes = Buffer.from($blob, "base64");
  if (bytes.toString("base64") !== $blob) throw new WrongCall(USAGE);
  // An empty buffer without memory behind it would be bound as NULL.
  return bytes.length > 0 ? bytes : Buffer.alloc(1).subarray(0, 0);
}

function isValue(value: unknown): value is SqlValue {
  return value === null || value instanceof Uint8Array || ["string", "number", "bigint"].includes(typeof value);
}
