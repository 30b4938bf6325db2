/**
 * Follows docs/start/tutorial.md: saves its files, types its commands, and opens its page in Chromium. Two things differ
 * from the text. The package comes from a tarball, because git.registry.test.ts installs from a clone. And the addresses
 * 127.0.0.x move to a random network of loopback, where the tutorial's ports are free.
 */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { randomInt } from "node:crypto";
import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { delimiter, dirname, join } from "node:path";
import { test } from "node:test";
import type { Browser, Page } from "playwright-core";
import { childEnvironment } from "../../../deploy/cli/local/drumline-process.js";
import { openBrowser, skipWithoutChromium } from "../../kit/browser.js";
import { skipWithoutNatsServer } from "../../kit/bus/nats-server.js";
import { tempDir } from "../../kit/temp.js";
import { OpenCommand } from "../../kit/terminal.js";
import { HANG_MS } from "../../kit/wait.js";
import { read } from "../../repo/scan.js";
import { pack } from "./pack.js";
import { printedBy, untilPrinted } from "./reader.js";

const NETWORK = `127.${randomInt(1, 255)}.${randomInt(1, 255)}.`;
const TUTORIAL = read("docs/start/tutorial.md").replaceAll("127.0.0.", NETWORK);
const skip =
  process.platform === "linux"
    ? skipWithoutChromium() || skipWithoutNatsServer()
    : "needs the loopback network of Linux";

/** The terminals of a reader. */
class Shell {
  folder: string;
  /** The command that runs until Ctrl-C. */
  foreground: OpenCommand | undefined;
  readonly background: OpenCommand[] = [];
  readonly #groups = new Map<OpenCommand, number>();
  readonly #tarball: string;

  constructor(folder: string, tarball: string) {
    this.folder = folder;
    this.#tarball = tarball;
  }

  /** Saves the files and types the commands of these blocks. */
  async follow(blocks: readonly Block[]): Promise<void> {
    for (const { language, code } of blocks) {
      if (language === "sh") for (const line of code.trimEnd().split("\n")) await this.#type(line);
      else writeFileSync(join(this.folder, /^(?:\/\/|<!--) (\S+)/.exec(code)?.[1] ?? assert.fail(code)), code);
    }
  }

  async pressCtrlC(): Promise<void> {
    const command = this.foreground ?? assert.fail("nothing runs");
    assert.ok(command.running, command.output);
    await this.#signal(command, "SIGINT");
  }

  async close(): Promise<void> {
    await Promise.all([...this.#groups.keys()].map((command) => this.#signal(command, "SIGTERM")));
  }

  async #type(line: string): Promise<void> {
    if (line.endsWith(" &")) {
      this.background.push(this.#start(line.slice(0, -2)));
    } else if (line.endsWith("# runs until Ctrl-C")) {
      this.foreground = this.#start(line);
      await untilPrinted(this.foreground, /^Open http/);
    } else {
      const command = this.#start(line.replace("npm pack ../drumline", `cp "${this.#tarball}" .`));
      assert.equal(await command.exited, 0, `${line}\n${command.output}`);
      assert.equal(command.output.trim(), printedBy(line) ?? command.output.trim(), line);
      if (line === "node --test") assert.match(command.output, /^\S+ pass [1-9]/m);
      this.folder = join(this.folder, /&& cd (\S+)$/.exec(line)?.[1] ?? "");
    }
  }

  #start(line: string): OpenCommand {
    // These variables would tell the tutorial's npm and test runner that they are part of ours.
    const inherited = Object.entries(childEnvironment()).filter(
      ([name]) => !/^(NODE_TEST_CONTEXT|npm_config_(local_)?prefix)$/.test(name),
    );
    const env = {
      ...Object.fromEntries(inherited),
      PATH: `${dirname(process.execPath)}${delimiter}${process.env["PATH"]}`,
      npm_config_audit: "false",
      npm_config_prefer_offline: "true",
      npm_config_update_notifier: "false",
    };
    const child = spawn("sh", ["-c", line], {
      cwd: this.folder,
      env,
      detached: true,
      stdio: ["ignore", "pipe", "pipe"],
    });
    const command = new OpenCommand(child);
    this.#groups.set(command, child.pid ?? assert.fail("sh did not start"));
    return command;
  }

  /** Like a terminal, it signals the whole process group: npx starts its command as a child. */
  async #signal(command: OpenCommand, signal: NodeJS.Signals): Promise<void> {
    const group = this.#groups.get(command);
    if (group !== undefined && command.running) process.kill(-group, signal);
    await command.exited;
  }
}

interface Block {
  readonly language: string;
  readonly code: string;
}

/** The code blocks of each numbered step. */
function stepsOf(text: string): Block[][] {
  return text
    .split(/^## \d\. /m)
    .slice(1)
    .map((step) =>
      [...step.matchAll(/^```(\w*)\n(.*?)^```$/gms)].map(([, language = "", code = ""]) => ({ language, code })),
    );
}

async function openPage(browser: Browser, query: string, errors: unknown[]): Promise<Page> {
  const page = await browser.newPage();
  page.on("pageerror", (error) => errors.push(error)).setDefaultTimeout(HANG_MS);
  await page.goto(`http://${NETWORK}1:3000/?${query}`);
  await page.getByText("No bids yet").waitFor();
  return page;
}

async function bid(page: Page, price: number): Promise<void> {
  await page.getByLabel("Your bid").fill(`${price}`);
  await page.getByRole("button", { name: "Bid" }).click();
}

test("the tutorial works as printed, from npm init to a pulled plug", { skip }, async (t) => {
  const steps = stepsOf(TUTORIAL);
  assert.equal(steps.length, 8);
  const [machines = [], plug = []] = steps.slice(6);
  const shell = new Shell(await tempDir(), await pack(await tempDir()));
  t.after(() => shell.close());
  await shell.follow(steps.slice(0, 6).flat());

  const browser = await openBrowser();
  t.after(() => browser.close());
  const errors: unknown[] = [];
  const ann = await openPage(browser, "name=ann&lot=lamp", errors);
  const bob = await openPage(browser, "name=bob&lot=lamp", errors);
  await bid(ann, 10);
  for (const page of [ann, bob]) await page.getByText("ann bid 10").waitFor();
  await bid(bob, 5);
  await bob.locator("#problem", { hasText: /too low|sold/ }).waitFor();
  // The lamp's timer runs out while the deployment grows, which saves the test half a minute.
  await shell.pressCtrlC();

  await shell.follow(machines);
  for (const page of [ann, bob]) await page.getByText("ann bid 10 (invoiced)").waitFor();
  assert.equal((await fetch(`http://${NETWORK}2:7402/`)).status, 200);

  const clock = await openPage(browser, "name=ann&lot=clock", errors);
  await shell.follow(plug.slice(0, 1));
  await shell.background[0]?.exited;
  await clock.getByText("bob bid 70 (invoiced)").waitFor();
  await shell.follow(plug.slice(1, -1));
  await shell.pressCtrlC();
  await shell.follow(plug.slice(-1));
  assert.deepEqual(await Promise.all(shell.background.slice(1).map(({ exited }) => exited)), [0, 0, 0]);

  const folder = join(shell.folder, "invoices");
  const invoices = readdirSync(folder).map((name) => readFileSync(join(folder, name), "utf8"));
  assert.deepEqual(
    invoices.filter((text) => text.includes("lamp")),
    ["ann owes 10 for the lamp\n"],
  );
  assert.deepEqual(errors, []);
});
