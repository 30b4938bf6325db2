import assert from "node:assert/strict";
import { test } from "node:test";
import { Output } from "../common/output.js";
import { runConfigPrint } from "./config-print.js";

test("config print warns of ports that other machines reach without certificates", async () => {
  const notesOf = async (flags: Record<string, string>): Promise<string> => {
    const notes: string[] = [];
    const output = Object.assign(new Output(false), { line: () => {}, note: (text: string) => notes.push(text) });
    await runConfigPrint(output, "nodehost", flags, undefined);
    return notes.join("\n");
  };
  assert.equal(await notesOf({}), "");
  assert.match(
    await notesOf({ listenHost: "0.0.0.0" }),
    /^warning: anyone who can reach 0\.0\.0\.0 .* no certificates/,
  );
  assert.equal(await notesOf({ listenHost: "0.0.0.0", tlsCa: "a", tlsCert: "b", tlsKey: "c" }), "");
});
