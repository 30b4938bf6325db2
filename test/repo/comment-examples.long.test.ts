/**
 * Compiles every `@example` in the comments of the product, as modules of an application that has installed the package.
 * An example whose first line is a comment such as `// account.ts` gets that name, so that others can import it.
 */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { join } from "node:path";
import { test } from "node:test";
import { createProject } from "../kit/project.js";
import { ROOT, read, textFiles } from "./scan.js";

const compilerOptions = {
  strict: true,
  noUncheckedIndexedAccess: true,
  exactOptionalPropertyTypes: true,
  verbatimModuleSyntax: true,
  noUnusedLocals: true,
  noEmit: true,
  skipLibCheck: true,
  module: "nodenext",
  target: "es2025",
  types: ["node"],
  typeRoots: [join(ROOT, "node_modules/@types")],
};

/** The examples of a source file as [file name, code]. */
function examplesOf(path: string): [string, string][] {
  const source = read(path);
  return [...source.matchAll(/@example\b([\s\S]*?)\*\//g)].map(({ 1: text = "", index }) => {
    const line = source.slice(0, index).split("\n").length;
    const [, code] = /^\n```ts\n([^\0]*)```\s*$/.exec(text.replaceAll(/^ *\* ?/gm, "")) ?? [];
    assert.ok(code !== undefined, `${path}:${line}: an example must be one ts block at the end of its comment`);
    return [/^\/\/ (\S+\.ts)\n/.exec(code)?.[1] ?? `${path.replaceAll("/", "-")}-line-${line}.ts`, code];
  });
}

test("the examples in comments compile against the types of the package", async () => {
  const examples = textFiles()
    .filter((path) => /^(shared|nodehost|master|deploy)\/.*\.ts$/.test(path))
    .flatMap(examplesOf);
  const files = Object.fromEntries(examples);
  assert.equal(Object.keys(files).length, examples.length, "two examples have the same file name");
  assert.ok("account.ts" in files, "the example of defineObject was not found");
  const cwd = await createProject({
    ...files,
    "package.json": { type: "module" },
    "tsconfig.json": { compilerOptions },
  });
  const compiler = join(ROOT, "node_modules/typescript-native/bin/tsc");
  const { status, stdout, stderr } = spawnSync(process.execPath, [compiler], { cwd, encoding: "utf8" });
  assert.equal(stdout + stderr, "");
  assert.equal(status, 0);
});

test("the compiler's error for an async command or query ends with the reason", async () => {
  const moduleOf = (parts: string): string =>
    `import { defineObject } from "drumline/objects"; defineObject("a", { initial: () => ({}), ${parts} });`;
  const cwd = await createProject({
    "command.ts": moduleOf("commands: { async pay({ state }) { return state; } }"),
    "query.ts": moduleOf("commands: {}, queries: { async total({ state }) { return state; } }"),
    "package.json": { type: "module" },
    "tsconfig.json": { compilerOptions },
  });
  const compiler = join(ROOT, "node_modules/typescript-native/bin/tsc");
  const errors = spawnSync(process.execPath, [compiler], { cwd, encoding: "utf8" }).stdout.split(/^(?=\S)/m);
  assert.deepEqual(
    errors.map((error) => /must not be async: .* in an effect"'\.\s*$/.test(error)),
    [true, true],
  );
});
