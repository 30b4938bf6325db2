/** Tests which options a command refuses, and about which it warns. The commands themselves do not run. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Command } from "commander";
import { errorText } from "../../../shared/errors.js";
import { addSettings } from "../common/settings.js";
import { buildProgram } from "./program.js";

/** Returns "refused: …", or what the command writes to stderr before it runs. */
async function verdictOf(line: string): Promise<string> {
  const program = buildProgram(() => {}, addSettings);
  const disarm = (command: Command): void => {
    command.action(() => {});
    for (const verb of command.commands) disarm(verb);
  };
  disarm(program);
  const written: string[] = [];
  const { write } = process.stderr;
  process.stderr.write = (text) => written.push(String(text)) > 0;
  try {
    const args = line.split(" ").map((word) => (word === '""' ? "" : word));
    await program.parseAsync(args, { from: "user" });
    return written.join("");
  } catch (error) {
    return `refused: ${errorText(error)}`;
  } finally {
    process.stderr.write = write;
  }
}

test("a command that would not do what its options say is rejected", async () => {
  const cases = [
    ["scheduler limits --copies 0", /--copies is 0/],
    ["scheduler limits --copies 3 --requests-per-host 00", /--requests-per-host is 0/],
    ["keyspace create k --app a --shards 0", /--shards is 0/],
    ["shard change 1 --voters 5 --revision 0", /--revision is 0/],
    ["shard change 1 --place vary=zone --no-place", /--place .* --no-place/],
    ['shard create --app kv --key ""', /--key is empty/],
    ['shard export 1 --to ""', /--to is empty/],
    ['data shrink --data d --shard 1 --target ""', /--target is empty/],
    ["host drain --machine a --machine b", /--machine is given several times/],
    ["recover --plan p.json --survivor 2", /--survivor .* --plan/],
    ['keyspace show ""', /name of the keyspace is empty/],
    ["op list --shard 0", /--shard is 0/],
    ["master recover --survivor --data d --lineage 9", /--lineage .* without --from/],
    ["master remove 7400 --yes --masters other:7400", /--masters is a setting .* --master names/],
    ["master backup --to /b --backup-keep 2", /--backup-keep is a setting/],
    ["master status --masters other:7400", /--masters is a setting .* --master names/],
    ["nodehost --master a:7401", /--master has no effect .* --masters/],
    ["serve --master a:7400", /--master has no effect .* --masters/],
    ["config print --master a:7400", /--master has no effect .* --masters/],
    ["cluster grow --master a,b,c", /--master has no effect .* --masters/],
    ["nodehost --labels zone=a --labels machine=m1", /--labels is given several times, .* commas/],
    ["master --masters a:1 --masters b:1", /--masters is given several times, .* commas/],
    ['nodehost --label "" --label machine=m1', /--label is empty/],
    ['broker --host ""', /--host is empty/],
    ["shard hold 1 --for 1M", /--for is 1M, which could mean months or minutes/],
  ] as const;
  for (const [line, expected] of cases) {
    const verdict = await verdictOf(line);
    assert.match(verdict, /^refused: /, line);
    assert.match(verdict, expected);
  }
});

test("a command whose result is still right, runs with a warning", async () => {
  const cases = [
    ["nodehost --data a --data b", /--data is given several times: the last one counts/],
    ["nodehost --nats-password a1 --nats-password b2", /^[^12]*$/],
    ["master status --data d", /--data is a setting/],
    ["master backup --to /b --keep 0", /all backups are kept/],
    ["status --timeout 1s --timeout 2s", /--timeout is given several times/],
    ["data inspect --data d --config c.yaml", /--config has no effect/],
    ["kv get 1 k --raw --json", /--raw has no effect/],
  ] as const;
  for (const [line, expected] of cases) {
    const verdict = await verdictOf(line);
    assert.match(verdict, /^warning: .*\n$/, line);
    assert.match(verdict, expected);
  }
});

test("options that take effect cause no warning", async () => {
  const lines = [
    "nodehost --label a=1 --label b=2 --app-module a --app-module b --ports 0 --ports 0",
    "shard create --app kv --place vary=zone --place vary=rack --witnesses 0",
    'shard change 1 --name "" --reason ""',
    "master recover --survivor --data d --ports 7400 --yes",
    "op cancel 3 --hold 0",
    "shard hold 1 --for 1H30M",
  ];
  for (const line of lines) assert.equal(await verdictOf(line), "", line);
});

test("the flag of a switch takes the next word only if that is true or false", async () => {
  const parse = async (line: string): Promise<unknown[]> => {
    const program = buildProgram(() => {}, addSettings);
    const serve = program.commands.find((command) => command.name() === "serve")?.action(() => {}) ?? assert.fail();
    await program.parseAsync(line.split(" "), { from: "user" });
    return [serve.opts()["insecure"], ...serve.args];
  };
  assert.deepEqual(await parse("serve --insecure app.mjs"), ["true", "app.mjs"]);
  assert.deepEqual(await parse("serve --insecure False app.mjs"), ["False", "app.mjs"]);
  assert.deepEqual(await parse("serve --insecure=maybe app.mjs"), ["maybe", "app.mjs"]);
  // An unset shell variable must be refused as a value, and must not turn the switch on.
  assert.deepEqual(await parse("serve app.mjs --insecure "), ["", "app.mjs"]);
});
