/** Tests reading files of exported objects, also after an editor has saved them. */
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { gzipSync } from "node:zlib";
import { seededRandom } from "../../../nodehost/testkit/seeded-random.js";
import { tempDir } from "../../../test/kit/temp.js";
import { readObjectLines } from "./lines.js";

const file = join(await tempDir(), "objects.jsonl");
const lineOf = (key: string): string => JSON.stringify({ type: "a", key, state: { n: { $bigint: "1" } } });

async function keysOf(content: string | Uint8Array, path = file): Promise<string[]> {
  writeFileSync(file, content);
  const keys: string[] = [];
  for await (const { record } of readObjectLines(path)) keys.push(record.key);
  return keys;
}

test("every encoding and line end gives the same objects", async () => {
  const keys = Array.from({ length: 500 }, (_, i) => `${i}\u2028${"ü🥁".repeat(40)}`);
  const text = (end: string): string => keys.map(lineOf).join(end);
  const utf16 = (): Buffer => Buffer.from(`\ufeff${text("\r\n")}\r\n`, "utf16le");
  for (const content of [text("\n"), text("\r"), `\ufeff${text(" \r\n\r\n\t")}`, utf16(), utf16().swap16()]) {
    assert.deepEqual(await keysOf(content), keys);
  }
});

test("null is a missing version or alarm", async () => {
  assert.deepEqual(await keysOf('{"type":"a","key":"b","version":null,"state":{},"wakeAt":null}'), ["b"]);
});

test("counts are passed on, and a line with rows and a null state does not count as an object", async () => {
  const counts = { separateRows: { m: 1 }, separateTimers: 2 };
  const lines = [
    { state: null, collection: "m", rows: [] },
    { state: {}, ...counts },
  ];
  writeFileSync(file, lines.map((line) => JSON.stringify({ type: "a", key: "b", ...line })).join("\n"));
  const read: unknown[] = [];
  for await (const { record } of readObjectLines(file))
    read.push([record.state, record.separateRows, record.separateTimers]);
  assert.deepEqual(read, [
    [undefined, undefined, undefined],
    [{}, { m: 1 }, 2],
  ]);
});

test("a wrong line is named", async () => {
  const second = (line: string) => keysOf(`${lineOf("a")}\r\n${line}`);
  await assert.rejects(second('{"type"'), /objects\.jsonl, line 2 is not valid JSON/);
  for (const csv of ["type,key,balance", '"type";"key"', "7\talice"])
    await assert.rejects(second(csv), /line 2 looks like CSV, expected JSON Lines/);
  await assert.rejects(second("null"), /line 2 is not a JSON object/);
  await assert.rejects(second("{}"), /line 2 lacks a type, key or state/);
  await assert.rejects(second('{"type":"a","key":"b","state":{},"wakeat":1}'), /line 2: wakeat is unknown/);
  await assert.rejects(
    second('{"type":"a","key":"b","state":{},"wakeAt":"noon"}'),
    /line 2: wakeAt must be a whole number/,
  );
  await assert.rejects(keysOf(Buffer.from(`${lineOf("a")}\n\n${lineOf("ü")}`, "latin1")), /line 3 is not UTF-8: save/);
  await assert.rejects(second('  {"type":"a","key":"b","state":{"id":1234567890123456789}}'), /line 2 .* column 39, /);
  await assert.rejects(second('{"type":"a","key":7,"state":{}}'), /line 2: key must be a string/);
  await assert.rejects(keysOf(`[${lineOf("a")}]`), /line 1 begins a list .* jq -c/);
  await assert.rejects(keysOf(gzipSync(lineOf("a"))), /it is compressed with gzip/);
  await assert.rejects(keysOf(Buffer.from(lineOf("a"), "utf16le")), /it is UTF-16 without a byte-order mark/);
  await assert.rejects(keysOf("", `${file}.missing`), /missing cannot be read/);
});

test("a damaged export either parses, or fails with an error that names the file", async () => {
  const random = seededRandom(1);
  for (let round = 0; round < 200; round++) {
    const bytes = Buffer.from(`${lineOf("a")}\n${lineOf("b")}`).map((byte) =>
      random.int(60) === 0 ? random.int(140) : byte,
    );
    await keysOf(bytes).catch((error) =>
      assert.match(`${error.code} ${error.message}`, /^DL_ERR_INVALID_ARGUMENT .*objects\.jsonl/),
    );
  }
});

test("a byte that is not UTF-8 is reported with its line, anywhere in a chunk", async () => {
  const lineBytes = 10_000;
  for (let line = 1; line <= 15; line++) {
    for (const column of [100, lineBytes - 2]) {
      const bytes = Buffer.from(`${lineOf("a").padEnd(lineBytes - 1)}\n`.repeat(15));
      bytes[(line - 1) * lineBytes + column] = 0xc3;
      await assert.rejects(keysOf(bytes), new RegExp(`line ${line} is not UTF-8`));
    }
  }
});
