import assert from "node:assert/strict";
import { test } from "node:test";
import { isOpError } from "../../../shared/errors.js";
import { fc } from "../../../test/kit/fast-check.js";
import { formatIsoTime, formatUtcAndLocalTime, parsePastTime, parseRetentionMs, parseTime } from "./time.js";

process.env["TZ"] = "Europe/Berlin";
const NOW = Date.parse("2030-07-01T23:00:00Z");
const read = (word: string): string => formatIsoTime(parseTime("--at", word, NOW));

test("a time without a zone is local, and one without a day is today in its zone", () => {
  for (const [word, expected] of Object.entries({
    "2030-01-31 14:05": "2030-01-31T13:05:00.000Z",
    "2030-07-31T14:05:09.5": "2030-07-31T12:05:09.500Z",
    "2030-01-31T14:05:09,123456789-00:30": "2030-01-31T14:35:09.123Z",
    "2030-01-31 14:05:09 +0545": "2030-01-31T08:20:09.000Z",
    "0:30": "2030-07-01T22:30:00.000Z",
    "0:30 UTC": "2030-07-01T00:30:00.000Z",
    now: "2030-07-01T23:00:00.000Z",
  }))
    assert.equal(read(word), expected, word);
  assert.equal(formatUtcAndLocalTime(NOW), "2030-07-01T23:00:00.000Z (2030-07-02 01:00:00 local time)");
});

test("a time that does not exist, or could mean several, is refused", () => {
  for (const word of [
    "",
    "5",
    "2030-01-31",
    "01/02/2030 10:00",
    "2030-02-30 10:00",
    "2030-03-31 02:30",
    "24:00",
    "10:00+99",
  ]) {
    assert.throws(() => read(word), { code: "DL_ERR_INVALID_ARGUMENT" }, word);
  }
});

test("a printed time is read back, and one with a wrong character is read or refused", async () => {
  const times = fc.integer({ min: 0, max: 4e12 }).map(formatIsoTime);
  await fc.assert(
    fc.property(times, fc.nat(23), fc.constantFrom("", ..."0139:-+ TZ."), (iso, at, character) => {
      assert.equal(read(iso), iso);
      try {
        read(iso.slice(0, at) + character + iso.slice(at + 1));
      } catch (error) {
        assert.ok(isOpError(error), String(error));
      }
    }),
  );
});

test("--keep says how it was read, and deletes nothing if it could mean months", () => {
  const keep = (word: string): string => {
    const notes: string[] = [];
    return `${parseRetentionMs(word, (text) => notes.push(text)) / 60_000} ${notes}`;
  };
  for (const word of ["4w", "4 Weeks", "3w7d"]) assert.equal(keep(word), "40320 --keep is read as 28 days");
  for (const word of ["1m", "1Min", "1 MIN"]) assert.equal(keep(word), "1 --keep is read as 1 minute");
  assert.equal(keep("1H30M"), "90 --keep is read as 90 minutes");
  for (const word of ["1M", " 1.5 M", "1M15d"]) assert.match(keep(word), /^Infinity warning: .* nothing is deleted/);
  for (const word of ["1month", "0d", "7", ""]) assert.throws(() => keep(word), { code: "DL_ERR_INVALID_ARGUMENT" });
});

test("a time in the past is a duration before now or a time, and the error names both forms", () => {
  const nowMs = Date.parse("2030-01-31T13:00:00Z");
  const times = ["2h", "2030-01-31T11:00Z"].map((word) => parsePastTime("--since", word, nowMs)?.toISOString());
  assert.deepEqual(times, ["2030-01-31T11:00:00.000Z", "2030-01-31T11:00:00.000Z"]);
  assert.throws(() => parsePastTime("--since", "yesterday", nowMs), /--since .*such as 2h, or a time such as/);
});
