/** The logger of real processes. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { createPinoLogger, type LogLevel } from "./pino-logger.js";

function collect(level: LogLevel) {
  const lines: string[] = [];
  const logger = createPinoLogger({ level, fields: { process: "m1" }, stream: { write: (line) => lines.push(line) } });
  const parsed = (): Record<string, unknown>[] => lines.map((line): Record<string, unknown> => JSON.parse(line));
  return { logger, parsed };
}

test("a log line is one JSON object with level, time, fields of the process and of the event", () => {
  const { logger, parsed } = collect("info");
  logger.child({ shardId: 7 }).warn({ term: 3 }, "stepped down");
  const [line] = parsed();
  assert.ok(line !== undefined);
  const { time, ...rest } = line;
  assert.match(String(time), /^\d{4}-\d\d-\d\dT/);
  assert.deepEqual(rest, { level: "warn", process: "m1", shardId: 7, term: 3, msg: "stepped down" });
});

test("less severe lines are omitted", () => {
  const { logger, parsed } = collect("warn");
  logger.debug({}, "a");
  logger.info({}, "b");
  logger.error({}, "c");
  assert.deepEqual(
    parsed().map((line) => line.msg),
    ["c"],
  );
});

test("secrets are never logged", () => {
  const { logger, parsed } = collect("info");
  logger.info({ password: "hunter2", nats: { token: "hunter2" }, config: { natsPassword: "hunter2" } }, "connecting");
  assert.doesNotMatch(JSON.stringify(parsed()), /hunter2/);
  assert.match(JSON.stringify(parsed()), /"password":"\*\*\*"/);
});
