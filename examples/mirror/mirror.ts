/** Keeps all objects and rows of a keyspace in two tables of SQLite, with their values as JSON. */

import type { DatabaseSync, SQLInputValue } from "node:sqlite";
import { setTimeout } from "node:timers/promises";
import { isOpError } from "drumline";
import { type ChangeBatch, type FeedClient, valueToJson } from "drumline/objects";

const SCHEMA = `
  PRAGMA journal_mode = WAL;
  CREATE TABLE IF NOT EXISTS objects (type, key, version, state, PRIMARY KEY (type, key));
  CREATE TABLE IF NOT EXISTS rows (type, key, collection, row, version, value, PRIMARY KEY (type, key, collection, row));
  CREATE TABLE IF NOT EXISTS feed (id PRIMARY KEY, cursor);`;

/** Continues where the database stopped, and yields each time that it has caught up. */
export async function* mirror(drumline: FeedClient, db: DatabaseSync, signal?: AbortSignal): AsyncGenerator<void> {
  db.exec(SCHEMA);
  const apply = prepareApply(db);
  for (;;) {
    const after = db.prepare("SELECT cursor FROM feed").all({})[0]?.["cursor"]?.toString();
    try {
      for await (const batch of drumline.changes({ after, signal })) {
        inTransaction(db, () => apply(batch));
        if (batch.caughtUp) yield;
      }
      return;
    } catch (error) {
      if (!isOpError(error)) throw error;
      if (error.code === "DL_ERR_CURSOR_EXPIRED") {
        inTransaction(db, () => db.exec("DELETE FROM objects; DELETE FROM rows; DELETE FROM feed"));
      } else if (error.retryable) await setTimeout(1_000);
      else throw error;
      console.error(`the mirror starts again: ${error.message}`);
    }
  }
}

function prepareApply(db: DatabaseSync): (batch: ChangeBatch) => void {
  const prepare = (sql: string) => {
    const statement = db.prepare(sql);
    return (...values: SQLInputValue[]) => statement.all(...values);
  };
  const putObject = prepare("REPLACE INTO objects VALUES (?, ?, ?, ?)");
  const putRow = prepare("REPLACE INTO rows VALUES (?, ?, ?, ?, ?, ?)");
  const deleteObject = prepare("DELETE FROM objects WHERE type = ? AND key = ?");
  const deleteRows = prepare("DELETE FROM rows WHERE type = ? AND key = ?");
  const clear = prepare("DELETE FROM rows WHERE type = ? AND key = ? AND collection = ?");
  const deleteRow = prepare("DELETE FROM rows WHERE type = ? AND key = ? AND collection = ? AND row = ?");
  const saveCursor = prepare("REPLACE INTO feed VALUES (1, ?)");
  return ({ changes, cursor }) => {
    for (const change of changes) {
      const { type, key } = change;
      if (change.removed) {
        deleteObject(type, key);
        deleteRows(type, key);
        continue;
      }
      putObject(type, key, change.version, valueToJson(change.state));
      for (const [name, { cleared, set, deleted }] of Object.entries(change.collections)) {
        if (cleared) clear(type, key, name);
        for (const row of deleted) deleteRow(type, key, name, row);
        for (const row of set) putRow(type, key, name, row.key, row.version, valueToJson(row.value));
      }
    }
    saveCursor(cursor);
  };
}

function inTransaction(db: DatabaseSync, write: () => void): void {
  db.exec("BEGIN");
  try {
    write();
    db.exec("COMMIT");
  } finally {
    if (db.isTransaction) db.exec("ROLLBACK");
  }
}
