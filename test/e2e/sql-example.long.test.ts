/** The state machine of the example `sql`. examples.long.test.ts runs the example itself. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { app } from "../../examples/sql/app.js";
import { REFUSED, SqlMachine } from "../../examples/sql/machine.js";
import { hasSqlite, NEEDS_NODE } from "../../examples/sql/sqlite.js";
import { checkStateMachine, kitDirectories } from "../../nodehost/testing.js";
import { runProgram } from "../kit/child.js";
import { tempDir } from "../kit/temp.js";
import { HANG_MS } from "../kit/wait.js";

const skip = hasSqlite ? false : NEEDS_NODE;
const callOf = (...parts: unknown[]): Buffer => Buffer.from(JSON.stringify(parts));
const WRONG = [
  Buffer.from("DROP TABLE books"),
  callOf("constructor"),
  callOf("shelves"),
  callOf("lend", {}),
  callOf("lend", 1, 2),
  Buffer.from(`["lend"${",1".repeat(300_000)}]`),
  callOf("addBook", 1, "twice", 1),
  callOf("addBook", "one", "novels", 1),
  callOf("addBook", 9, "novels", "many"),
  callOf("addBook", 9),
];

test("the machine passes the conformance kit", { skip }, async () => {
  const books = [1, 2, 3].map((id) => callOf("addBook", id, "novels", 1));
  const commands = [...books, callOf("lend", 1), ...WRONG.slice(-2), callOf("lend", 1), callOf("lend", 2)];
  assert.deepEqual(await checkStateMachine(app, commands, kitDirectories(await tempDir())), []);
});

test("a wrong command is refused, and leaves the others of its batch alone", { skip }, async (t) => {
  const machine = (await Reflect.apply(app.create, app, [1, 1, { dataDir: await tempDir() }])) as SqlMachine;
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

test("a full database is ENOSPC and no result, because other replicas may have room", { skip }, async (t) => {
  const tables = "PRAGMA max_page_count = 8; CREATE TABLE IF NOT EXISTS notes (text TEXT)";
  const schema = { tables, commands: { add: "INSERT INTO notes VALUES (?)" }, queries: {} };
  const machine = new SqlMachine(schema, await tempDir());
  t.after(() => machine.close());
  await machine.open();
  assert.throws(() => machine.update([{ index: 1, cmd: callOf("add", "x".repeat(100_000)) }]), { code: "ENOSPC" });
  machine.close();
  assert.equal(await machine.open(), 0);
});

test("without node:sqlite the example names the Node that it needs", async () => {
  const main = fileURLToPath(new URL("../../examples/main.js", import.meta.url));
  const flags = hasSqlite ? ["--no-experimental-sqlite"] : [];
  const { code, errors } = await runProgram([...flags, main, "sql"], { cwd: process.cwd(), stallMs: HANG_MS });
  assert.equal(code, 1);
  assert.match(errors, /^This example needs Node 22\.16 or newer/);
});
