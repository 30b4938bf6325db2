/** The state machine of the example `sql`. examples.long.test.ts and sql-service.long.test.ts run the example itself. */

import assert from "node:assert/strict";
import { open } from "node:fs/promises";
import { join } from "node:path";
import { DatabaseSync } from "node:sqlite";
import { type TestContext, test } from "node:test";
import { app } from "../../examples/sql/app.js";
import { REFUSED, type Row, type Schema, SqlMachine, type SqlValue } from "../../examples/sql/machine.js";
import { checkStateMachine, kitDirectories } from "../../nodehost/testing.js";
import { seededRandom } from "../../nodehost/testkit/seeded-random.js";
import { tempDir } from "../kit/temp.js";

const callOf = (...parts: unknown[]): Buffer => Buffer.from(JSON.stringify(parts));
/** The schema of this example up to release 0.8. */
const LIBRARY: Schema = {
  tables: `CREATE TABLE books (
    id INTEGER PRIMARY KEY, shelf TEXT NOT NULL, copies INTEGER NOT NULL CHECK (copies >= 0)) STRICT`,
  commands: {
    addBook: "INSERT INTO books (id, shelf, copies) VALUES (?, ?, ?)",
    lend: "UPDATE books SET copies = copies - 1 WHERE id = ?",
  },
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
const WRONG = [
  Buffer.from("DROP TABLE books"),
  callOf("constructor"),
  callOf("shelves"),
  callOf("lnde", 1),
  callOf("lend", [1]),
  callOf("lend", true),
  callOf("lend", { di: 1 }),
  callOf("lend", { $blob: "no base64" }),
  callOf("moveCopy", { from: 1, to: 1 }),
  Buffer.from(`["lend",${"[".repeat(100_000)}${"]".repeat(100_000)}]`),
  callOf("lend", 1, 2),
  Buffer.from(`["lend"${",1".repeat(300_000)}]`),
  callOf("addBook", 1, "twice", 1),
  callOf("addBook", "one", "novels", 1),
  callOf("addBook", 9, "novels", "many"),
  callOf("addBook", 9),
];

test("the machine passes the conformance kit", async () => {
  const queue = "mail";
  const commands = [
    ...["a", "b", "c"].map((body) => callOf("push", { queue, body })),
    callOf("lease", { queue, until: 10 }),
    callOf("push", { queue }),
    callOf("clear", { queue }),
    callOf("expire", { now: 10 }),
    callOf("lease", { queue, until: 20 }),
    callOf("finish", { queue, id: 1 }),
    callOf("enable", "clear"),
    callOf("clear", { queue }),
    callOf("push", { queue, body: "d" }),
  ];
  assert.deepEqual(await checkStateMachine(app, commands, kitDirectories(await tempDir())), []);
});

test("a wrong command is refused, and leaves the others of its batch alone", async (t) => {
  const machine = new SqlMachine(LIBRARY, await tempDir());
  t.after(() => machine.close());
  await machine.open();
  const commands = [callOf("addBook", 1, "novels", 2), ...WRONG, callOf("lend", 1)];
  assert.deepEqual(
    machine.update(commands.map((cmd, at) => ({ index: at + 1, cmd }))).map(({ value }) => value),
    [1, ...WRONG.map(() => REFUSED), 1],
  );
  assert.equal(machine.lookup('["shelves"]'), '[{"shelf":"novels","books":1,"copies":1}]');
  assert.throws(() => machine.lookup('["lend",1]'), /must begin with one of shelves/);
});

test("a copy of a book moves only between two books that exist", async (t) => {
  const machine = new SqlMachine(LIBRARY, await tempDir());
  t.after(() => machine.close());
  await machine.open();
  const books = [1, 2].map((id) => callOf("addBook", id, "novels", 2));
  const moves = [{ to: 2 }, { from: 9, to: 2 }, { from: 1, to: 9 }, { from: 1, to: 2 }];
  const commands = [...books, callOf("enable", "moveCopy"), ...moves.map((move) => callOf("moveCopy", move))];
  const changed = machine.update(commands.map((cmd, at) => ({ index: at + 1, cmd }))).map(({ value }) => value);
  assert.deepEqual(changed.slice(-moves.length), [0, 0, 0, 2]);
});

test("the database of the example in 0.6 opens with its rows and its index", async (t) => {
  const dataDir = await tempDir();
  const old = new DatabaseSync(`${dataDir}/data.db`);
  old.exec(`PRAGMA journal_mode = WAL;
    CREATE TABLE books (id INTEGER PRIMARY KEY, shelf TEXT NOT NULL, copies INTEGER NOT NULL CHECK (copies >= 0)) STRICT;
    CREATE TABLE applied AS SELECT 7 AS entry;
    INSERT INTO books VALUES (1, 'novels', 2)`);
  old.close();
  const machine = new SqlMachine(LIBRARY, dataDir);
  t.after(() => machine.close());
  assert.equal(await machine.open(), 7);
  assert.deepEqual(machine.update([{ index: 8, cmd: callOf("lend", 1) }]), [{ value: 1 }]);
  machine.close();
  assert.equal(await machine.open(), 8);
  assert.equal(machine.lookup('["shelves"]'), '[{"shelf":"novels","books":1,"copies":1}]');
});

/** Returns the machine, and a function that applies one batch and returns each result as text. */
async function openMachine(t: TestContext, schema: Schema, directory?: string) {
  const machine = new SqlMachine(schema, directory ?? (await tempDir()));
  t.after(() => machine.close());
  let index = await machine.open();
  const apply = (...calls: string[]): string[] =>
    machine
      .update(calls.map((call) => ({ index: ++index, cmd: Buffer.from(call) })))
      .map(({ value, data }) => `${value} ${Buffer.from(data ?? [])}`.trim());
  return { machine, apply };
}

test("old code, new code and a later replay agree on each command of a rolling release", async (t) => {
  const v1 = {
    tables: "CREATE TABLE accounts (cents INTEGER)",
    commands: { open: "INSERT INTO accounts VALUES (?)" },
    queries: { cents: "SELECT cents FROM accounts" },
  };
  const added = { deposit: "UPDATE accounts SET cents = cents + ?", migrate: "ALTER TABLE accounts ADD owner TEXT" };
  const v2 = { ...v1, added };
  const directories = [await tempDir(), await tempDir(), await tempDir()];
  const replicas = await Promise.all(directories.map((directory) => openMachine(t, v1, directory)));
  const log: string[] = [];
  const results: string[] = [];
  const propose = (...calls: string[]): void => {
    const [first = [], ...others] = replicas.map(({ apply }) => apply(...calls));
    for (const other of others) assert.deepEqual(other, first);
    assert.equal(new Set(replicas.map(({ machine }) => machine.getHash())).size, 1);
    log.push(...calls);
    results.push(...first);
  };
  propose('["open",0]');
  for (const [at, directory] of directories.entries()) {
    replicas[at]?.machine.close();
    replicas[at] = await openMachine(t, v2, directory);
    propose('["deposit",100]', '["migrate"]', '["enable","depsoit"]', '["depsoit",1]');
  }
  propose('["enable","deposit"]', '["enable","migrate"]', '["migrate"]', '["deposit",7]');
  const joined = await openMachine(t, v2);
  assert.deepEqual(joined.apply(...log), results);
  assert.equal(joined.machine.getHash(), replicas[0]?.machine.getHash());
  assert.equal(joined.machine.lookup('["cents"]'), '[{"cents":7}]');
});

test("a query cannot write, and a string with two statements is refused", async (t) => {
  const insert = "INSERT INTO notes VALUES (1) RETURNING id";
  const queries = { insert, all: "SELECT id FROM notes" };
  const commands = { twice: `${insert}; ${insert}`, last: "SELECT last_insert_rowid() AS id", insert };
  const { machine, apply } = await openMachine(t, { tables: "CREATE TABLE notes (id)", commands, queries });
  assert.throws(() => machine.lookup('["insert"]'), /readonly/);
  assert.deepEqual(apply('["twice"]'), ["-1 several statements must be a list"]);
  assert.equal(machine.lookup('["all"]'), "[]");
  const fresh = apply('["last"]');
  assert.deepEqual(apply('["insert"]', '["insert"]', '["last"]'), ['1 [{"id":1}]', '1 [{"id":1}]', ...fresh]);
});

const MODEL_TABLES = `CREATE TABLE users (id INTEGER PRIMARY KEY, name TEXT UNIQUE, n INTEGER CHECK (n IS NOT 2), extra);
  CREATE TABLE orders (user REFERENCES users (id) ON DELETE CASCADE DEFERRABLE INITIALLY DEFERRED, price REAL NOT NULL);
  CREATE TABLE audit (was ANY, count INTEGER) STRICT;
  CREATE TRIGGER negative BEFORE INSERT ON users WHEN NEW.id < 0 BEGIN SELECT RAISE(ROLLBACK, 'negative'); END;
  CREATE TRIGGER three AFTER INSERT ON orders WHEN NEW.price = 3 BEGIN SELECT RAISE(FAIL, 'three'); END;
  CREATE TRIGGER audited AFTER UPDATE ON users BEGIN INSERT INTO audit VALUES (OLD.extra, NEW.n); END`;
const MODEL_STATEMENTS = [
  "INSERT INTO users VALUES (:id, :a, :b, :a) RETURNING *",
  "INSERT OR REPLACE INTO users VALUES (:id, :b, :id, :a)",
  "INSERT OR ROLLBACK INTO orders VALUES (:id, :b)",
  "UPDATE users SET extra = :a, n = :b WHERE id >= :id RETURNING extra",
  "DELETE FROM users WHERE id = :id AND :a IS NOT :b",
  "SELECT :id AS id, :a AS a, abs(:b) AS b",
];
/** Each value as JSON, and as SQLite must get it. */
const MODEL_VALUES: readonly (readonly [string, SqlValue])[] = [
  ...[0n, 1n, 2n, 3n, 10115n, 2n ** 53n + 1n, 2n ** 63n - 1n, -(2n ** 63n)].map((n) => [`${n}`, n] as const),
  ...["", "7", "zwölf 😀", 'a"b'].map((text) => [JSON.stringify(text), text] as const),
  ["null", null],
  ["1.0", 1],
  ["-0.5", -0.5],
  ["1e+300", 1e300],
  ["9e999", Number.POSITIVE_INFINITY],
  ['{"$blob":"AP8="}', Uint8Array.of(0, 255)],
  ['{"$blob":""}', Buffer.alloc(1).subarray(0, 0)],
];

/** Reads the rows of the machine without its own code. */
function rowsOf(text: string): unknown {
  const revive = (_: string, value: unknown, { source = "" } = {}): unknown => {
    if (/^-?\d+$/.test(source)) return BigInt(source);
    return Object(value).$blob === undefined ? value : new Uint8Array(Buffer.from(Object(value).$blob, "base64"));
  };
  return JSON.parse(text, revive);
}

test("random commands have the results and leave the tables of plain SQLite", async (t) => {
  const random = seededRandom(1);
  const pick = <T>(items: readonly T[]): T => items[random.int(items.length)] ?? assert.fail();
  const lists = Array.from({ length: 60 }, (_, i) => Array.from({ length: 1 + (i % 3) }, () => pick(MODEL_STATEMENTS)));
  const queries = Object.fromEntries(["users", "orders", "audit"].map((name) => [name, `SELECT * FROM ${name}`]));
  const { machine, apply } = await openMachine(t, {
    tables: MODEL_TABLES,
    commands: Object.fromEntries(lists.entries()),
    queries,
  });
  const model = new DatabaseSync(":memory:");
  t.after(() => model.close());
  model.exec(MODEL_TABLES);
  const run = (sql: string, named: Row = {}): Row[] => {
    const statement = model.prepare(sql);
    statement.setReadBigInts(true);
    statement.setAllowUnknownNamedParameters(true);
    return statement.all(named).map((row) => ({ ...row }));
  };
  const transact = (list: readonly string[], named: Row): unknown[] => {
    try {
      let changes = 0;
      model.exec("BEGIN");
      const rows = list.flatMap((sql) => {
        const returned = run(sql, named);
        if (!sql.startsWith("SELECT")) changes += Number(run("SELECT changes() AS n")[0]?.["n"]);
        return returned;
      });
      model.exec("COMMIT");
      return [changes, rows];
    } catch (error) {
      if (model.isTransaction) model.exec("ROLLBACK");
      return [REFUSED, Object(error).message];
    }
  };
  const reasons = new Set<string>();
  for (let round = 0; round < 500; round++) {
    const batch = Array.from({ length: 1 + random.int(8) }, () => {
      const [name, id, a, b] = [random.int(lists.length), random.int(8) - 1, pick(MODEL_VALUES), pick(MODEL_VALUES)];
      const list = lists[name] ?? [];
      const ofA = list.join().includes(":a") ? `,"a":${a[0]}` : "";
      const expected = transact(list, { id: BigInt(id), a: a[1], b: b[1] });
      return { call: `["${name}",{"id":${id},"b":${b[0]}${ofA}}]`, expected };
    });
    for (const [at, result] of apply(...batch.map(({ call }) => call)).entries()) {
      const [, value, data = "[]"] = /^(\S+)(?: (.*))?$/.exec(result) ?? [];
      if (Number(value) === REFUSED) reasons.add(data.split(" ")[0] ?? "");
      const actual = [Number(value), Number(value) === REFUSED ? data : rowsOf(data)];
      assert.deepEqual(actual, batch[at]?.expected, batch[at]?.call);
    }
    for (const [name, sql] of Object.entries(queries))
      assert.deepEqual(rowsOf(machine.lookup(`["${name}"]`)), run(sql));
  }
  for (const reason of ["FOREIGN", "UNIQUE", "CHECK", "NOT", "negative", "three"])
    assert.ok(reasons.has(reason), reason);
});

test("a full database throws ENOSPC instead of a result, because other replicas may have space", {}, async (t) => {
  const tables = "PRAGMA max_page_count = 8; CREATE TABLE IF NOT EXISTS notes (text TEXT)";
  const schema = { tables, commands: { add: "INSERT INTO notes VALUES (?)" }, queries: {} };
  const machine = new SqlMachine(schema, await tempDir());
  t.after(() => machine.close());
  await machine.open();
  assert.throws(() => machine.update([{ index: 1, cmd: callOf("add", "x".repeat(100_000)) }]), { code: "ENOSPC" });
  machine.close();
  assert.equal(await machine.open(), 0);
});

test("verifyData passes an intact database, and finds a zeroed page", async (t) => {
  const directory = await tempDir();
  const { signal } = new AbortController();
  const first = await openMachine(t, LIBRARY, directory);
  first.apply(...Array.from({ length: 500 }, (_, id) => JSON.stringify(["addBook", id, "shelf".repeat(20), 1])));
  await first.machine.verifyData(signal);
  first.machine.close();
  const { machine } = await openMachine(t, LIBRARY, directory);
  await using file = await open(join(directory, "data.db"), "r+");
  await file.write(Buffer.alloc(4_096), 0, 4_096, 8 * 4_096);
  await assert.rejects(machine.verifyData(signal), { code: "DL_ERR_LOGDB_CORRUPT", message: /data\.db/ });
});
