/** A reader of the manual: has the packed package in an empty directory, and types the lines of a page into shells. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { mkdirSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import type { TestContext } from "node:test";
import { childEnvironment } from "../../../deploy/cli/local/drumline-process.js";
import { tempDir } from "../../kit/temp.js";
import { OpenCommand } from "../../kit/terminal.js";
import { eventually, HANG_MS } from "../../kit/wait.js";
import { read } from "../../repo/scan.js";
import { installPacked } from "./pack.js";

/** The code blocks of one language in a section of a page. */
export function blocksOf(page: string, heading: string, language: string): string[] {
  const section = read(page).split(`\n## ${heading}\n`)[1]?.split("\n## ")[0] ?? "";
  const blocks = [...section.matchAll(/^```(\w*)\n(.*?)^```$/gms)].filter(([, name]) => name === language);
  assert.ok(blocks.length > 0, `${page} has no ${language} in "${heading}"`);
  return blocks.map(([, , code = ""]) => code);
}

/** The lines for a shell in a section of a page. */
export function linesOf(page: string, heading: string): string[] {
  return blocksOf(page, heading, "sh").flatMap((block) => block.trimEnd().split("\n"));
}

/** What the comment of a line says that it prints. */
export function printedBy(line: string): string | undefined {
  return /# prints (.*)$/.exec(line)?.[1];
}

export class Reader {
  readonly folder: string;
  readonly #t: TestContext;

  private constructor(t: TestContext, folder: string) {
    this.#t = t;
    this.folder = folder;
  }

  /** The directory also has `account.mjs` of the README. */
  static async begin(t: TestContext, tarball: string): Promise<Reader> {
    const reader = new Reader(t, await tempDir());
    await installPacked(tarball, reader.folder);
    reader.save("account.mjs", blocksOf("README.md", "The first object", "js")[0] ?? "");
    return reader;
  }

  save(name: string, text: string): void {
    mkdirSync(dirname(join(this.folder, name)), { recursive: true });
    writeFileSync(join(this.folder, name), text);
  }

  /** Types a line into a new terminal. The process is killed at the end of the test. */
  start(line: string, variables: Readonly<Record<string, string>> = {}): OpenCommand {
    const direct = line.replace(/^npx drumline/, "node node_modules/drumline/deploy/drumline.cjs");
    const env = { ...childEnvironment(), NODE: process.execPath, ...variables };
    const script = direct.replace(/^node /, 'exec "$NODE" ');
    const command = new OpenCommand(
      spawn("sh", ["-c", script], { cwd: this.folder, env, stdio: ["ignore", "pipe", "pipe"] }),
    );
    this.#t.after(async () => {
      command.signal("SIGKILL");
      await command.exited;
    });
    return command;
  }

  /** Types a line that must succeed, and print what its comment says. */
  async type(line: string): Promise<string> {
    const command = this.start(line);
    assert.equal(await command.exited, 0, `${line}\n${command.output}`);
    assert.equal(command.output.trim(), printedBy(line) ?? command.output.trim(), line);
    return command.output;
  }
}

/** Waits until the command has printed this. Fails if it ends before. */
export async function untilPrinted(command: OpenCommand, pattern: RegExp): Promise<RegExpExecArray> {
  let hasEnded = false;
  void command.exited.then(() => {
    hasEnded = true;
  });
  await eventually(`the output has ${pattern}`, () => hasEnded || pattern.test(command.output), HANG_MS);
  return pattern.exec(command.output) ?? assert.fail(`it ended without ${pattern}:\n${command.output}`);
}
