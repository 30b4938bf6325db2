/** Results of `pg` arrive in `done`, its errors keep their code, and errors on a shared pool are not swallowed. */
import assert from "node:assert/strict";
import { createServer } from "node:net";
import { defineObject } from "drumline/objects";
import { open } from "drumline/server";
import pg from "pg";
import { eventually, finish, listen, printed } from "./kit.mjs";

const CREATED = new Date("2030-01-02T03:04:05.678Z");
/** Name, id of the type, and text. */
const COLUMNS = [
  ["id", 23, "7"],
  ["created_at", 1184, "2030-01-02 03:04:05.678+00"],
  ["term", 1186, "1 mon 2 days"],
  ["meta", 3802, '{"tags":["a"]}'],
  ["receipt", 17, "\\x0102"],
];

function int(bytes, value) {
  const buffer = Buffer.alloc(bytes);
  buffer.writeIntBE(value, 0, bytes);
  return buffer;
}

function message(kind, ...parts) {
  const body = Buffer.concat(parts.map((part) => Buffer.from(part)));
  return Buffer.concat([Buffer.from(kind), int(4, body.length + 4), body]);
}

function answer(query) {
  if (query.includes("twice")) return [message("E", "SERROR\0C23505\0Mduplicate key value\0\0")];
  const fields = COLUMNS.flatMap(([name, type]) => [`${name}\0`, int(6, 0), int(4, type), int(6, -1), int(2, 0)]);
  const values = COLUMNS.flatMap(([, , text]) => [int(4, text.length), text]);
  const count = int(2, COLUMNS.length);
  return [message("T", count, ...fields), message("D", count, ...values), message("C", "INSERT 0 1\0")];
}

const ready = message("Z", "I");
const database = createServer((socket) => {
  socket.once("data", () => {
    socket.write(Buffer.concat([message("R", int(4, 0)), ready]));
    socket.on("data", (query) => socket.write(Buffer.concat([...answer(query.toString()), ready])));
  });
});
const pool = new pg.Pool({ host: "127.0.0.1", port: await listen(database), user: "shop", max: 1 });

const Order = defineObject("order", {
  initial: () => ({ row: undefined, rowCount: 0 }),
  commands: {
    save({ start }, effect, sql) {
      start(effect, sql);
    },
  },
  queries: { read: ({ state }) => state },
  indexes: { created: (state) => state.row?.created_at },
  effects: {
    insert: {
      run: (_, sql) => pool.query(sql),
      done({ state }, { rows, rowCount }) {
        Object.assign(state, { row: rows[0], rowCount });
      },
    },
    once: { attempts: 1, run: (_, sql) => pool.query(sql) },
  },
});

const output = printed();
const tracked = [];
const options = { objects: [Order], data: "data", shards: 1, onError: (error) => tracked.push(error) };
let drumline = await open(options);
await drumline.object(Order, "1").save("insert", "insert");
await eventually(async () => (await drumline.object(Order, "1").read()).rowCount);

// The effect has opened the pool's connection, so this callback of the application runs in the effect's context.
const bug = new TypeError("a bug of the application");
void pool.query("select", () => {
  throw bug;
});
await eventually(() => tracked.includes(bug));
assert.match(output.text, /a bug of the application/);

await drumline.close();
// The callback has thrown inside of the pool, which is not fit for use after that.
const fresh = new pg.Pool(pool.options);
pool.query = (sql) => fresh.query(sql);
drumline = await open(options);
assert.deepEqual((await drumline.object(Order, "1").read()).row, {
  id: 7,
  created_at: CREATED,
  term: { months: 1, days: 2 },
  meta: { tags: ["a"] },
  receipt: Buffer.from([1, 2]),
});
const found = [];
for await (const hit of drumline.find(Order, "created", { from: CREATED })) found.push(hit.key);
assert.deepEqual(found, ["1"]);

await drumline.object(Order, "2").save("once", "insert twice");
await eventually(() => tracked.some((error) => error instanceof pg.DatabaseError));
await eventually(async () => /duplicate key value.*23505/.test(JSON.stringify(await drumline.errors({}))));
await finish(drumline);
