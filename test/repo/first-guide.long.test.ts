/** Runs the first program of the guides unchanged, except that free ports replace its addresses. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import ts from "typescript";
import { freePortTriples } from "../../deploy/cli/local/ports.js";
import { eventually, HANG_MS } from "../kit/wait.js";
import { ROOT, read } from "./scan.js";

const DOOR = new URL("../../nodehost/index.js", import.meta.url);
const LINES_MAX = 50;

/** The first code block of the guide. */
function example(): string {
  const [, code = ""] = /```ts\n([\s\S]*?)```/.exec(read("docs/shards/getting-started.md")) ?? [];
  assert.ok(code.trimEnd().split("\n").length <= LINES_MAX, `at most ${LINES_MAX} lines`);
  return code;
}

/** Compiles with the settings of a typical user; returns JavaScript. */
function compile(file: string): string {
  const options: ts.CompilerOptions = {
    strict: true,
    target: ts.ScriptTarget.ES2025,
    module: ts.ModuleKind.ESNext,
    moduleResolution: ts.ModuleResolutionKind.Bundler,
    lib: ["lib.es2025.d.ts", "lib.esnext.disposable.d.ts"],
    types: ["node"],
    typeRoots: [join(ROOT, "node_modules/@types")],
    paths: { drumline: [fileURLToPath(DOOR).replace(/\.js$/, ".d.ts")] },
    skipLibCheck: true,
  };
  const program = ts.createProgram([file], options);
  const problems = ts.getPreEmitDiagnostics(program).map((d) => ts.flattenDiagnosticMessageText(d.messageText, "\n"));
  assert.deepEqual(problems, []);
  let output = "";
  program.emit(program.getSourceFile(file), (_path, text) => {
    output = text;
  });
  return output;
}

/** Calls `use` with a folder that holds the program as `example.mjs`. */
async function withProgram<T>(code: string, use: (folder: string) => Promise<T>): Promise<T> {
  const folder = mkdtempSync(join(tmpdir(), "drumline-readme-"));
  try {
    const file = join(folder, "example.ts");
    writeFileSync(file, code);
    const script = join(folder, "example.mjs");
    writeFileSync(script, compile(file).replace('"drumline"', JSON.stringify(DOOR.href)));
    return await use(folder);
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
}

test("the example of the first guide continues when one of its three processes exits", async () => {
  const code = example();
  const ports = await freePortTriples(3);
  const placed = code.replace(/\$\{7590 \+ 10 \* n\}/, `\${${JSON.stringify(ports)}[n - 1]}`);
  assert.notEqual(placed, code, "the ports of the guide");
  await withProgram(placed, async (cwd) => {
    const children = [1, 2, 3].map((id) => {
      const child = spawn(process.execPath, ["example.mjs", `${id}`], { cwd, stdio: ["ignore", "pipe", "inherit"] });
      const state = { child, votes: 0, ended: new Promise((resolve) => child.once("close", resolve)) };
      child.stdout.on("data", (text: Buffer) => {
        for (const [, votes] of text.toString().matchAll(/^host \d: (\d+) votes/gm)) state.votes = Number(votes);
      });
      return state;
    });
    try {
      await eventually("all vote", () => children.every(({ votes }) => votes > 0), HANG_MS);
      const [first, ...others] = children;
      first?.child.kill("SIGKILL");
      await first?.ended;
      const before = others.map(({ votes }) => votes);
      await eventually("others continue", () => others.every(({ votes }, i) => votes > (before[i] ?? 0) + 1), HANG_MS);
    } finally {
      for (const { child } of children) child.kill("SIGKILL");
      await Promise.all(children.map(({ ended }) => ended));
    }
  });
});
