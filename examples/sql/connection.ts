/** A connection to a database of SQLite, with its prepared statements. */
import { type Call, WrongCall } from "./json.js";
import { type Database, type Row, type Statement, sqlite } from "./sqlite.js";

export class Connection {
  #database: Database | undefined;
  readonly #prepared = new Map<string, Statement>();

  get database(): Database {
    if (this.#database === undefined) throw new Error("the database is not open");
    return this.#database;
  }

  open(file: string, options: { readonly readOnly: boolean }): void {
    this.#database = new (sqlite().DatabaseSync)(file, options);
  }

  all(sql: string, ...values: Call["values"]): Row[] {
    return this.prepare(sql).all({}, ...values);
  }

  call(sql: string, { named, values }: Call): Row[] {
    return this.prepare(sql).all(named, ...values);
  }

  prepare(sql: string): Statement {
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
