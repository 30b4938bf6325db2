/** Loads `node:sqlite`, and declares the parts of it that this example uses, because the types of Node 20 lack them. */

export type SqlValue = string | number | bigint | Uint8Array | null;
export type Row = Readonly<Record<string, SqlValue>>;

export interface Statement {
  readonly sourceSQL: string;
  all(named: Row, ...values: SqlValue[]): Row[];
  iterate(): Iterable<Row>;
  setReadBigInts(enabled: boolean): void;
  setAllowBareNamedParameters(enabled: boolean): void;
  setAllowUnknownNamedParameters(enabled: boolean): void;
}

export interface Database {
  readonly isTransaction: boolean;
  exec(sql: string): void;
  prepare(sql: string): Statement;
  close(): void;
}

interface Sqlite {
  DatabaseSync: new (path: string, options?: { readonly readOnly: boolean }) => Database;
  backup(source: Database, path: string): Promise<unknown>;
}

export const NEEDS_NODE = `This example needs Node 22.16 or newer, with node:sqlite. This is Node ${process.versions.node}.`;

const found = process.getBuiltinModule("node:sqlite") as Partial<Sqlite> | undefined;

export const hasSqlite = found?.backup !== undefined;

export function sqlite(): Sqlite {
  if (!hasSqlite) throw new Error(NEEDS_NODE);
  return found as Sqlite;
}
