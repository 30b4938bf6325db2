/** Types the commands of the guide to releasing into a shell, against `serve`, as they are printed. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { test } from "node:test";
import { childEnvironment } from "../../deploy/cli/local/drumline-process.js";
import { DRUMLINE, limitOf } from "../kit/end-to-end.js";
import { createProject, saveFiles } from "../kit/project.js";
import { type Answer, type OpenCommand, Terminals } from "../kit/terminal.js";
import { eventually, HANG_MS } from "../kit/wait.js";
import { blocksOf, linesOf } from "./package/reader.js";

const PAGE = "docs/operate/releasing.md";
const VERSION_1 = `
import { defineObject } from "drumline/objects";
export const Account = defineObject("account", {
  initial: () => ({ euros: 0 }),
  commands: { deposit: ({ state }, amount) => (state.euros += amount) },
});`;

function type(cwd: string, line: string): Promise<Answer> {
  const env = { ...childEnvironment(), NODE: process.execPath, DRUMLINE, DRUMLINE_MASTER: "./data" };
  const script = line.replace(/^npx drumline /, '"$NODE" "$DRUMLINE" ');
  return new Promise((resolve) => {
    execFile("sh", ["-c", script], { cwd, env, timeout: HANG_MS }, (error, stdout, stderr) => {
      resolve({ code: error === null ? 0 : Number(error.code ?? -1), stdout, stderr });
    });
  });
}

test("the commands in the guide to releasing back up, check, watch, roll back and fix forward", async (t) => {
  let terminals: Terminals | undefined;
  // Hooks run in order, so the process ends before its directory is removed.
  t.after(() => terminals?.close());
  const project = await createProject({});
  terminals = new Terminals(project);
  let server: OpenCommand | undefined;
  const deploy = async (module: string): Promise<void> => {
    server?.signal("SIGTERM");
    await server?.exited;
    saveFiles(project, { "account.mjs": module });
    server = terminals.open("serve ./account.mjs --data ./data --shards 1 --ports 0");
    await server.ready(limitOf(t));
  };
  const follow = async (heading: string): Promise<string> => {
    let printed = "";
    for (const line of linesOf(PAGE, heading)) {
      const { code, stdout, stderr } = await type(project, line);
      assert.equal(code, 0, `${line}\n${stdout}${stderr}`);
      printed += stdout;
    }
    return printed;
  };
  const deposit = async (key: string, amount: number): Promise<string> => {
    const { stdout, stderr } = await type(project, `npx drumline object call main account ${key} deposit [${amount}]`);
    return (stdout || stderr).trim();
  };
  const [version2 = ""] = blocksOf(PAGE, "What needs a version", "js");

  await deploy(VERSION_1);
  assert.deepEqual([await deposit("alice", 25), await deposit("bob", 7)], ["25", "7"]);
  await follow("Back up");

  saveFiles(project, { "account.mjs": version2.replace("old.euros", "old.balance.euros") });
  const wrong = await type(project, linesOf(PAGE, "Check")[0] ?? "");
  const sorted = (text = ""): string[] =>
    text
      .replace(/ at .*account\.mjs:.*/g, " at …")
      .split("\n")
      .sort();
  assert.deepEqual([wrong.code, sorted(wrong.stdout)], [1, sorted(blocksOf(PAGE, "Check", "text")[0])]);
  saveFiles(project, { "account.mjs": version2 });
  assert.match(await follow("Check"), /\nno failures\n$/);

  await deploy(version2);
  assert.equal(await deposit("alice", 1), "26");
  assert.match(await follow("Watch"), /account: code 2, states up to 2/);

  await deploy(VERSION_1);
  assert.equal(await deposit("bob", 1), "8");
  assert.match(await deposit("alice", 1), /version 2 wrote account "alice"/);
  assert.match(await follow("Watch"), /that a newer version has changed.*: 1\n/);
  assert.equal(await follow("Roll back"), "alice\n");
  await eventually("status counts the refused object", async () =>
    (await type(project, "npx drumline status")).stdout.includes("1 object of a newer version is refused"),
  );

  await deploy(blocksOf(PAGE, "Fix forward", "js")[0] ?? "");
  assert.deepEqual([await deposit("alice", 1), await deposit("bob", 1)], ["27", "9"]);
});
