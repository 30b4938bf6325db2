/**
 * The first programs of the manual in an empty directory, with real processes: define, `drumline dev`, call, change the
 * file, export. Money is moved between accounts while a host is killed; none of it may get lost or appear twice.
 */
import assert from "node:assert/strict";
import { mkdirSync, readFileSync, statSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { DrumlineProcess } from "../../deploy/cli/local/drumline-process.js";
import { connect, isRefusal, type ObjectDefinition } from "../../nodehost/objects.js";
import { runProgram } from "../kit/child.js";
import { limitOf, MAIN, ROOT, tempDir } from "../kit/end-to-end.js";
import { HANG_MS } from "../kit/wait.js";

const ORIGIN = "https://shop.example";
const ACCOUNTS = 8;
const START = 100;
const KILLS = 1;
/** Transfers of each client between two kills. */
const TRANSFERS = 10;

const WITHDRAW = `authorize: () => true,
commands: {
  withdraw({ state }, amount) {
    if (amount > state.balance) throw new Refusal("insufficient");
    return (state.balance -= amount);
  },`;

/** The object of README.md with a further command, and the program that calls it. */
const MODULE = firstProgramOf("README.md").replace("commands: {", WITHDRAW);
const PROGRAM = firstProgramOf("docs/objects/running.md");

function firstProgramOf(page: string): string {
  return /```js\n([^`]*)```/.exec(readFileSync(join(ROOT, page), "utf8"))?.[1] ?? "";
}

interface State {
  readonly balance: number;
}
type Change = (context: { readonly state: State }, amount: number) => number;
type Account = ObjectDefinition<
  State,
  { readonly deposit: Change; readonly withdraw: Change },
  { readonly balance: (context: { readonly state: State }) => number; readonly currency: () => string }
>;

interface DevEvent {
  readonly event: string;
  readonly hosts?: string;
  readonly http?: string;
  readonly master?: string;
  readonly pids: readonly number[];
}

test("objects defined in an empty directory keep every amount while their hosts are killed", async (t) => {
  const limit = limitOf(t);
  const directory = await tempDir();
  mkdirSync(join(directory, "node_modules"));
  symlinkSync(ROOT, join(directory, "node_modules", "drumline"));
  const file = join(directory, "account.mjs");
  writeFileSync(file, MODULE);
  const events: DevEvent[] = [];
  const dev = new DrumlineProcess({
    name: "dev",
    args: [MAIN, "dev", "./account.mjs", "--json", "--ports", "0", "--objects-origins", ORIGIN],
    cwd: directory,
    logPath: join(directory, "dev.log"),
    onLine: (line) => events.push(JSON.parse(line)),
  });
  t.after(() => dev.stop());
  await dev.ready();
  const seen = (event: string): DevEvent[] => events.filter((one) => one.event === event);
  const hosts = seen("ready")[0]?.hosts ?? "";
  const program = join(directory, "client.mjs");
  writeFileSync(program, PROGRAM.replace(/"127\.[^"]*"/, JSON.stringify(hosts)));
  assert.deepEqual(await runProgram([program], { cwd: directory, stallMs: HANG_MS }), {
    code: 0,
    lines: ["100"],
    errors: "",
  });
  const drumline = await connect(hosts, { timeoutMs: HANG_MS });
  t.after(() => drumline.close());
  const accounts = Array.from({ length: ACCOUNTS }, (_, i) => drumline.object<Account>("account", `account ${i}`));
  for (const account of accounts) assert.equal(await account.deposit(START), START);
  await assert.rejects(accounts[0]?.withdraw(START + 1) ?? Promise.resolve(), (e) => isRefusal(e, "insufficient"));

  let transfers = 0;
  let isDone = false;
  const move = async (from: number): Promise<void> => {
    for (let i = 1; !isDone; i++) {
      const amount = 1 + (i % 40);
      try {
        await accounts[from]?.withdraw(amount);
      } catch (error) {
        if (!isRefusal(error, "insufficient")) throw error;
        continue;
      }
      await accounts[(from + i) % ACCOUNTS]?.deposit(amount);
      transfers += 1;
    }
  };
  const clients = Promise.all(accounts.map((_, from) => move(from)));
  for (let kill = 0; kill < KILLS; kill++) {
    const before = transfers;
    await limit.until("clients continue", () => transfers >= before + ACCOUNTS * TRANSFERS);
    process.kill(events.at(-1)?.pids[kill % 3] ?? 0, "SIGKILL");
    await limit.until("the host runs again", () => seen("restarted").length > kill);
  }
  isDone = true;
  await clients;
  const balances = await Promise.all(accounts.map((account) => account.balance()));
  assert.equal(
    balances.reduce((sum, balance) => sum + balance, 0),
    ACCOUNTS * START,
  );

  writeFileSync(file, "export const Account = ;");
  writeFileSync(file, MODULE.replace("queries: {", 'queries: { currency: () => "EUR",'));
  await limit.until("the hosts run the new version", () => seen("reloaded").length > 0);
  assert.equal(await accounts[0]?.currency(), "EUR");
  assert.deepEqual(await accounts[0]?.balance(), balances[0], "the objects are as they were");
  await moveToAnotherKeyspace(seen("ready")[0], directory);
  const { pids } = events.at(-1) ?? { pids: [] };
  await dev.stop();
  for (const pid of pids) assert.throws(() => process.kill(pid, 0), { code: "ESRCH" });
});

async function moveToAnotherKeyspace(ready: DevEvent | undefined, cwd: string): Promise<void> {
  const { master = "", http = "" } = ready ?? {};
  const run = async (words: string): Promise<string> => {
    const args = [MAIN, ...words.split(" "), "--master", master, "--timeout", "5m"];
    const { code, lines, errors } = await runProgram(args, { cwd, stallMs: HANG_MS });
    assert.equal(code, 0, errors);
    return lines.join("\n");
  };
  await run("keyspace create second --app account --shards 1 --voters 1");
  assert.match(await run("object export main all.jsonl"), /^exported 9 objects/);
  assert.equal(statSync(join(cwd, "all.jsonl")).mode & 0o777, 0o600);
  assert.equal(await run("object import second all.jsonl"), "imported 9 objects into keyspace second");
  const post = { method: "POST", headers: { "content-type": "application/json", origin: ORIGIN }, body: "[1]" };
  assert.equal(await (await fetch(`${http.replace(/main$/, "second")}/account/alice/deposit`, post)).json(), 101);
  await assert.rejects(run("object import second all.jsonl"), { actual: 1 });
  assert.match(await run("object import second all.jsonl --skip-existing"), /^imported 0 objects.*9 exist already/);
  assert.match(
    await run("object export second"),
    /^{"type":"account","key":"alice","version":1,"state":{"balance":101},"deleted":\[\]}$/m,
  );
  assert.match(await run("object status second"), /^ *5 +9 +0 +0 +0 +account: code 1, states up to 1$/m);
}
