/** The script of `drumline completion`, run by bash; and the defaults that `--help` shows. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { test } from "node:test";
import { addSettings } from "../common/settings.js";
import { buildCompletionScript } from "./completion.js";
import { buildProgram } from "./program.js";

const program = buildProgram(() => {}, addSettings);

test("bash completes commands, and the options of the typed command", () => {
  const complete = (...words: readonly string[]): string[] => {
    const line = `COMP_WORDS=("$@"); COMP_CWORD=${words.length}; _drumline; printf "%s\\n" "\${COMPREPLY[@]}"`;
    const args = ["-c", `${buildCompletionScript(program)}\n${line}`, "bash", "drumline", ...words];
    return execFileSync("bash", args, { encoding: "utf8" }).trim().split("\n");
  };
  assert.deepEqual(complete("st"), ["status"]);
  assert.deepEqual(complete("shard", "cr"), ["create"]);
  assert.deepEqual(complete("--json", "shard", "create", "--vo"), ["--voters"]);
  assert.deepEqual(complete("nodehost", "--wal"), ["--wal-dir"]);
  assert.deepEqual(complete("host", "drain", "--mas"), ["--master"]);
});

test("--help shows the defaults of settings and the options of all commands", () => {
  const command = program.commands.find((one) => one.name() === "nodehost");
  const help = (command?.helpInformation() ?? "").replace(/\s+/g, " ");
  assert.match(help, /--down-after <value> how long a host .*? \(default 5m\)/);
  assert.match(help, /--apps <value> app modules to load \(default kv,kv-disk\)/);
  assert.match(help, /Global Options: .*--json/);
  assert.equal(command?.opts()["downAfter"], undefined, "a default is no flag");
});
