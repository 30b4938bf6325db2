/** `drumline dev` with a TypeScript project of several files and a dependency, as its author works on it. */
import assert from "node:assert/strict";
import { readFileSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { DrumlineProcess } from "../../deploy/cli/local/drumline-process.js";
import { runProgram } from "../kit/child.js";
import { MAIN, ROOT } from "../kit/end-to-end.js";
import { createProject, saveFiles } from "../kit/project.js";
import { eventually, HANG_MS } from "../kit/wait.js";

/** No other test uses the ports from here to 11,000. */
const FIRST_PORT = 10_000 + 40 * (process.pid % 25);

const PROJECT = {
  "package.json": { type: "commonjs" },
  "tsconfig.json": { compilerOptions: { paths: { "@/*": ["./src/*"] } } },
  "greeting.txt": "hello",
  "src/shop.ts": 'export { Account } from "./account.js";',
  "src/fees.json": { fee: 1 },
  "src/money/index.ts": 'export enum Currency { Main = "EUR" }',
  "src/account.ts": `import { readFileSync } from "node:fs";
    import { defineObject } from "drumline/objects";
    import { z } from "zod";
    import { Currency } from "@/money";
    import fees from "./fees.json";
    export const Account = defineObject("account", {
      initial: () => ({ balance: 0 }),
      args: { deposit: [z.number().positive()], fail: [] },
      commands: {
        deposit({ state }, amount: number) {
          console.log(readFileSync("greeting.txt", "utf8"), amount);
          return (state.balance += amount - fees.fee);
        },
        fail() {
          throw new TypeError("a bug");
        },
      },
      queries: { balance: ({ state }) => state.balance + " " + Currency.Main },
    });`,
};

class Dev {
  readonly process: DrumlineProcess;
  readonly events: { readonly event: string; readonly http?: string; readonly pids: readonly number[] }[] = [];

  constructor(cwd: string, ports: number) {
    const args = [MAIN, "dev", "src/shop.ts", "--data", "my data", "--ports", String(ports), "--json"];
    const onLine = (line: string): void => void this.events.push(JSON.parse(line));
    const logPath = join(cwd, `dev-${ports}.log`);
    this.process = new DrumlineProcess({ name: "dev", args, cwd, logPath, onLine, readyLimitMs: HANG_MS });
  }

  count(event: string): number {
    return this.events.filter((one) => one.event === event).length;
  }

  async prints(text: RegExp): Promise<void> {
    await eventually(`dev prints ${text}`, () => text.test(readFileSync(this.process.logPath, "utf8")), HANG_MS);
  }

  /** Repeats the call while no host can answer. The key makes that safe. */
  async call(method: string, ...args: unknown[]): Promise<unknown> {
    const headers = { "content-type": "application/json", "idempotency-key": crypto.randomUUID() };
    const url = `${this.events[0]?.http}/account/alice/${method}`;
    const attempt = async (): Promise<Response | undefined> => {
      const response = await fetch(url, { method: "POST", headers, body: JSON.stringify(args) });
      return response.status > 500 || response.status === 429 ? void (await response.text()) : response;
    };
    return await (await eventually(`${method} is answered`, attempt, HANG_MS)).json();
  }
}

test("a TypeScript project runs, shows its output, reloads, and keeps its data", async (t) => {
  const directory = await createProject(PROJECT);
  symlinkSync(join(ROOT, "node_modules", "zod"), join(directory, "node_modules", "zod"));
  let dev = new Dev(directory, FIRST_PORT);
  t.after(() => dev.process.stop());
  await dev.process.ready();
  assert.equal(dev.events[0]?.http, `http://127.0.0.1:${FIRST_PORT + 23}/main`);
  assert.equal(await dev.call("deposit", 101), 100);
  await dev.prints(/^host-\d \| hello 101$/m);
  assert.match(JSON.stringify(await dev.call("deposit", -1)), /DL_ERR_INVALID_ARGUMENT/);
  await dev.call("fail");
  await dev.prints(/\| +TypeError: a bug\nhost-\d \| +at .*src\/account\.ts:15:17/);

  const second = await runProgram([MAIN, "dev", "src/shop.ts", "--data", "my data"], {
    cwd: directory,
    stallMs: HANG_MS,
  });
  assert.match(second.errors, /DL_ERR_DIRECTORY_LOCKED.*my data is used by process/);

  saveFiles(directory, { "src/money/index.ts": "export enum Currency { Main = }" });
  await dev.prints(/src\/money\/index\.ts:1:31: Unexpected "}"\nThe hosts keep running the previous version/);
  process.kill(dev.events[0]?.pids[0] ?? assert.fail("no host"), "SIGKILL");
  saveFiles(directory, { "src/money/index.ts": 'export * from "./currency.js";' });
  await dev.prints(/Could not resolve "\.\/currency\.js"/);
  assert.equal(await dev.call("balance"), "100 EUR");
  saveFiles(directory, { "src/money/currency.ts": 'export enum Currency { Main = "CHF" }' });
  await eventually("the hosts run the new version", () => dev.count("reloaded") === 1, HANG_MS);
  assert.equal(await dev.call("balance"), "100 CHF");
  assert.equal(dev.count("restarted"), 1);

  saveFiles(directory, { "src/money/currency.ts": 'export enum Currency { Main = "SEK" }' });
  await eventually("the new file is watched", () => dev.count("reloaded") === 2, HANG_MS);
  assert.equal(await dev.call("balance"), "100 SEK");

  await dev.process.kill();
  dev = new Dev(directory, 0);
  await dev.process.ready();
  assert.equal(await dev.call("deposit", 11), 110);
});
