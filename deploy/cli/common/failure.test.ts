import assert from "node:assert/strict";
import { test } from "node:test";
import { FatalStorageError, toDiskOpError } from "../../../shared/errors.js";
import { formatFatalError } from "./failure.js";

test("a process that ends for lack of file descriptors says so, and does not blame the disk", () => {
  const cause = Object.assign(new Error("EMFILE: too many open files, open '/data/wal/2'"), { code: "EMFILE" });
  for (const error of [
    new FatalStorageError(`the log cannot be written: ${cause.message}`),
    toDiskOpError(cause, "open"),
  ]) {
    assert.match(
      formatFatalError(error),
      /DL_ERR_STORAGE_FAILED.*\ntry: the process has too many open files.*ulimit -n/,
    );
  }
  assert.match(formatFatalError(new FatalStorageError("EIO: i/o error, write")), /try: check the disk/);
});
