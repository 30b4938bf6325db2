/** The app that the hosts load (`drumline nodehost --app-module app.js`): task queues with leases. */
import { setInterval } from "node:timers/promises";
import type { App } from "drumline";
import { Counter } from "prom-client";
import { type Schema, SqlMachine } from "./machine.js";

const schema: Schema = {
  // AUTOINCREMENT never reuses an id, so a worker that is late cannot finish another task. After a split, both new
  // shards continue the same counter, so an id is unique only within its queue.
  tables: `
    CREATE TABLE tasks (
      id INTEGER PRIMARY KEY AUTOINCREMENT, queue TEXT NOT NULL, body TEXT NOT NULL,
      attempt INTEGER NOT NULL DEFAULT 0, leased_until INTEGER) STRICT;
    CREATE INDEX by_queue ON tasks (queue, leased_until);
    CREATE INDEX by_lease ON tasks (leased_until) WHERE leased_until IS NOT NULL`,
  commands: {
    push: "INSERT INTO tasks (queue, body) VALUES (:queue, :body) RETURNING id",
    lease: `UPDATE tasks SET leased_until = :until, attempt = attempt + 1
      WHERE id = (SELECT min(id) FROM tasks WHERE queue = :queue AND leased_until IS NULL) RETURNING id, body, attempt`,
    finish: "DELETE FROM tasks WHERE queue = :queue AND id = :id",
    expire: "UPDATE tasks SET leased_until = NULL WHERE leased_until <= :now",
  },
  key: "queue",
  tablesWithKey: ["tasks"],
  // The second release added this command.
  added: { clear: "DELETE FROM tasks WHERE queue = :queue" },
  queries: {
    counts: `SELECT count(*) - count(leased_until) AS waiting, count(leased_until) AS leased
      FROM tasks WHERE queue = :queue`,
    overdue: "SELECT id FROM tasks WHERE leased_until <= :now LIMIT 1",
  },
};

const expired = new Counter({ name: "tasks_leases_expired_total", help: "Leases that ran out", registers: [] });

export const app: App = {
  name: "tasks",
  kind: "onDisk",
  create: (_shardId, _replicaId, { dataDir }) => new SqlMachine(schema, dataDir),

  // Commands must not read the clock, so the leader puts the time into one. The query avoids needless log entries.
  async whileLeader({ signal, propose, read }) {
    for await (const _ of setInterval(1_000, undefined, { signal })) {
      const now = Date.now();
      if ((await read(JSON.stringify(["overdue", { now }]))) === "[]") continue;
      expired.inc((await propose(JSON.stringify(["expire", { now }]))).value);
    }
  },

  onHostStart: ({ metrics }) => metrics.registerMetric(expired),
};
