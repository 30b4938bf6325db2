/** Text that callers choose, such as keys and error texts, neither controls the terminal nor adds lines. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { OpError } from "../../../shared/errors.js";
import { createPinoLogger } from "../process/pino-logger.js";
import { formatCliFailure } from "./failure.js";
import { Output } from "./output.js";

const KEY = "a\u001b[2J\u009b31m\r\u2028\u202eb";
const SHOWN = "a\\u001b[2J\\u009b31m\\r\\u2028\\u202eb";

test("a table shows control characters as escapes, and keeps its columns", (t) => {
  const output = new Output(false);
  const line = t.mock.method(output, "line", () => {});
  output.table(["KEY", "WHY"], [[KEY, { text: "one\ntwo" }]]);
  const [head, row] = line.mock.calls.map((call) => call.arguments[0]);
  assert.equal(row, `${SHOWN}  one\\ntwo`);
  assert.ok(head?.includes(`${"KEY".padEnd(SHOWN.length)}  WHY`));
});

test("failures, JSON results and JSON logs escape control characters", (t) => {
  const error = new OpError("DL_ERR_INVALID_ARGUMENT", KEY);
  const texts = [formatCliFailure(error, false), formatCliFailure(error, true)];
  createPinoLogger({ level: "info", stream: { write: (line) => texts.push(line) } }).info({ key: KEY }, "");
  const write = t.mock.method(process.stdout, "write", (line: string) => texts.push(line) > 0);
  new Output(true).object({ key: KEY });
  write.mock.restore();
  assert.deepEqual(
    texts.map((text) => text.includes(SHOWN)),
    [true, true, true, true],
  );
});
