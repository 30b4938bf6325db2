/** The app that the hosts load (`drumline nodehost --app-module app.js`): the catalogue of a library. */
import type { App } from "drumline";
import { type Schema, SqlMachine } from "./machine.js";

const schema: Schema = {
  tables: `CREATE TABLE books (
    id INTEGER PRIMARY KEY, shelf TEXT NOT NULL, copies INTEGER NOT NULL CHECK (copies >= 0)) STRICT`,
  commands: {
    addBook: "INSERT INTO books (id, shelf, copies) VALUES (?, ?, ?)",
    lend: "UPDATE books SET copies = copies - 1 WHERE id = ?",
  },
  // The second release brought this command.
  added: {
    moveCopy: [
      "UPDATE books SET copies = copies + 1 WHERE id = :to AND :from IN (SELECT id FROM books)",
      "UPDATE books SET copies = copies - 1 WHERE id = :from AND :to IN (SELECT id FROM books) RETURNING copies",
    ],
  },
  queries: {
    shelves: "SELECT shelf, count(*) AS books, sum(copies) AS copies FROM books GROUP BY shelf ORDER BY shelf",
  },
};

export const app: App = {
  name: "library",
  kind: "onDisk",
  create: (_shardId, _replicaId, { dataDir }) => new SqlMachine(schema, dataDir),
};
