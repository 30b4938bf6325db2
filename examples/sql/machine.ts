/**
 * SQLite as an on-disk state machine, as in rqlite: each replica has a database file of its own, and runs the same
 * statements in the same order. A command or query is JSON: the name of a statement, and then its parameters.
 *
 * Clients send no SQL, because one `random()` or `datetime('now')` would make the replicas differ. A command that needs
 * a time or an id takes it as a parameter.
 */
import { createHash } from "node:crypto";
import { createReadStream } from "node:fs";
import { open, rename, rm, writeFile } from "node:fs/promises";
import * as path from "node:path";
import type { OnDiskStateMachine, Result, SmEntry, SnapshotSink, SnapshotSource } from "drumline";
import { type Database, type SqlValue, type Statement, sqlite } from "./sqlite.js";

export interface Schema {
  /** Runs at each start, so it must say `IF NOT EXISTS`. */
  readonly tables: string;
  /** Deterministic statements. Never change one: replicas replay old commands. Add one with a new name instead. */
  readonly commands: Readonly<Record<string, string>>;
  readonly queries: Readonly<Record<string, string>>;
}

/** The `value` of a refused command, whose `data` is the reason. Otherwise `value` counts the changed rows. */
export const REFUSED = -1;

/** Result codes of SQLite that depend only on the statement and the data: ERROR, TOOBIG, CONSTRAINT, MISMATCH, RANGE. */
const SAME_EVERYWHERE = [1, 18, 19, 20, 25];
const SQLITE_FULL = 13;
/** Far more would overflow the stack, and so stop every replica. */
const PARAMETERS_MAX = 1_000;

/** A command or query that names no statement, or has parameters that SQLite cannot take. */
class WrongCall extends Error {}

export class SqlMachine implements OnDiskStateMachine {
  readonly #schema: Schema;
  readonly #file: string;
  #database: Database | undefined;
  readonly #prepared = new Map<string, Statement>();

  constructor(schema: Schema, directory: string) {
    this.#schema = schema;
    this.#file = path.join(directory, "data.db");
  }

  async open(): Promise<number> {
    for (const left of ["saved", "received"]) await rm(`${this.#file}.${left}`, { force: true });
    this.#database = new (sqlite().DatabaseSync)(this.#file);
    // Commits need no flush of their own: after a crash, Drumline's log has everything since the last `sync`.
    this.#database.exec(`PRAGMA journal_mode = WAL; PRAGMA synchronous = NORMAL; ${this.#schema.tables};
      CREATE TABLE IF NOT EXISTS applied AS SELECT 0 AS entry`);
    return Number(this.#statement("SELECT entry FROM applied").all()[0]?.["entry"]);
  }

  /** Rows and index change in one transaction, so a crash keeps either both or neither. */
  update(entries: readonly SmEntry[]): readonly Result[] {
    try {
      this.#statement("BEGIN").run();
      const results = entries.map(({ cmd }) => this.#run(cmd));
      for (const { index } of entries.slice(-1)) this.#statement("UPDATE applied SET entry = ?").run(index);
      this.#statement("COMMIT").run();
      return results;
    } catch (error) {
      // Drumline closes the machine, which rolls back. After ENOSPC it opens a new one until there is space.
      throw codeOf(error) === SQLITE_FULL ? Object.assign(Object(error), { code: "ENOSPC" }) : error;
    }
  }

  /** A statement that fails undoes only itself. An error of this replica's disk must not become a result. */
  #run(cmd: Uint8Array): Result {
    try {
      const [sql, parameters] = parseCall(cmd, this.#schema.commands);
      return { value: this.#statement(sql).run(...parameters).changes };
    } catch (error) {
      if (!(error instanceof WrongCall) && !SAME_EVERYWHERE.includes(codeOf(error))) throw error;
      return { value: REFUSED, data: Buffer.from(Object(error).message) };
    }
  }

  /** Answers with the rows as JSON. */
  lookup(query: unknown): string {
    const [sql, parameters] = parseCall(query, this.#schema.queries);
    return JSON.stringify(this.#statement(sql).all(...parameters));
  }

  /** SQLite flushes the main file by itself when it moves commits there. */
  async sync(): Promise<void> {
    await flush(`${this.#file}-wal`);
    await flush(path.dirname(this.#file));
  }

  /** A second connection keeps seeing this moment while its transaction is open. The first read begins that. */
  prepareSnapshot(): Database {
    const reader = new (sqlite().DatabaseSync)(this.#file, { readOnly: true });
    reader.exec("BEGIN; SELECT entry FROM applied");
    return reader;
  }

  /** The snapshot is a database file, with the index in it. SQLite makes the copy outside of this thread. */
  async saveSnapshot(prepared: unknown, sink: SnapshotSink, signal: AbortSignal): Promise<void> {
    const [reader, copy] = [prepared as Database, `${this.#file}.saved`];
    try {
      signal.throwIfAborted();
      await sqlite().backup(reader, copy);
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
    this.#prepared.clear();
    this.#database?.close();
    this.#database = undefined;
  }

  /** It reads all rows. A large database needs a hash that `update` keeps up to date. */
  getHash(): string {
    const hash = createHash("sha256");
    const tables = "SELECT name FROM sqlite_schema WHERE type = 'table' AND name != 'applied' ORDER BY name";
    for (const { name } of this.#statement(tables).all()) {
      hash.update(`${name}`);
      for (const row of this.#statement(`SELECT * FROM "${name}" NOT INDEXED`).iterate())
        hash.update(JSON.stringify(row));
    }
    return hash.digest("hex");
  }

  #statement(sql: string): Statement {
    const statement = this.#prepared.get(sql) ?? this.#database?.prepare(sql);
    if (statement === undefined) throw new Error("the database is not open");
    this.#prepared.set(sql, statement);
    return statement;
  }
}

/** Returns the SQL and its parameters. Throws WrongCall. */
function parseCall(call: unknown, statements: Schema["commands"]): [string, SqlValue[]] {
  let parts: unknown;
  try {
    parts = JSON.parse(call instanceof Uint8Array ? Buffer.from(call).toString() : String(call));
  } catch {
    throw new WrongCall("a call must be JSON");
  }
  const [name, ...parameters] = Array.isArray(parts) ? parts : [];
  const sql = typeof name === "string" && Object.hasOwn(statements, name) ? statements[name] : undefined;
  if (sql === undefined) throw new WrongCall(`a call must begin with one of ${Object.keys(statements).join(", ")}`);
  const isValue = (one: unknown): boolean => one === null || typeof one === "string" || typeof one === "number";
  if (parameters.length <= PARAMETERS_MAX && parameters.every(isValue)) return [sql, parameters];
  throw new WrongCall(`parameters must be at most ${PARAMETERS_MAX} strings, numbers or nulls`);
}

/** The primary result code of an error of SQLite. */
function codeOf(error: unknown): number {
  return Object(error).errcode & 0xff;
}

async function flush(file: string): Promise<void> {
  const handle = await open(file, "r");
  await handle.sync().finally(() => handle.close());
}
