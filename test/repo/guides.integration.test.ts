/** Checks that the code in the manual compiles against the package, and that the index names each page. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import ts from "typescript";
import { ROOT, read, textFiles } from "./scan.js";

const guides = textFiles().filter((path) => /^docs\/(start|objects|shards|operate|reference)\/[^/]*\.md$/.test(path));

/** Files that the guides expect in the reader's own program. */
const READERS = {
  "your-host.ts": `import type { NodeHost, StateMachine } from "drumline";
export declare const host: NodeHost;
export declare const newHost: NodeHost;
export declare const shardId: number;
export declare const members: ReadonlyMap<number, string>;
export declare const command: Uint8Array;
export declare const Machine: new () => StateMachine;`,
  "account.ts": `import { defineObject } from "drumline/objects";
export const Account = defineObject("account", {
  initial: () => ({ balance: 0 }),
  commands: {
    deposit: ({ state }, amount: number) => (state.balance += amount),
    withdraw: ({ state }, amount: number) => (state.balance -= amount),
  },
  queries: { balance: ({ state }) => state.balance },
});`,
  "room.ts": `import { collection, defineObject } from "drumline/objects";
export const Room = defineObject("room", {
  initial: () => ({}),
  collections: { messages: collection<{ text: string }>({ follow: true }) },
  commands: {},
});`,
  "order.ts": `export { Order } from "./docs-objects-effects-md-0.js";`,
  "machine.mts": `export * from ${JSON.stringify(fileURLToPath(new URL("../../examples/sql/machine.js", import.meta.url)))};`,
  "your-app.ts": `import type { App } from "drumline";
export declare const app: App;`,
  "your-machine.ts": `import type { StateMachine } from "drumline";
export declare const Machine: new () => StateMachine;`,
};

function entryPoint(name: string): string {
  return fileURLToPath(new URL(`../../nodehost/${name}.d.ts`, import.meta.url));
}

test("the code of the guides compiles", () => {
  const folder = mkdtempSync(join(tmpdir(), "drumline-guides-"));
  try {
    for (const [name, text] of Object.entries(READERS)) writeFileSync(join(folder, name), text);
    const files = guides.flatMap((path) =>
      [...read(path).matchAll(/```ts\n([\s\S]*?)```/g)].map(([, code = ""], i) => {
        const file = join(folder, `${path.replaceAll(/\W/g, "-")}-${i}.ts`);
        writeFileSync(file, code);
        return file;
      }),
    );
    assert.ok(files.length > 20, `${files.length} blocks`);
    const program = ts.createProgram(files, {
      strict: true,
      noEmit: true,
      target: ts.ScriptTarget.ES2025,
      module: ts.ModuleKind.ESNext,
      moduleResolution: ts.ModuleResolutionKind.Bundler,
      lib: ["lib.es2025.d.ts", "lib.esnext.disposable.d.ts"],
      types: ["node"],
      typeRoots: [join(ROOT, "node_modules/@types")],
      paths: {
        drumline: [entryPoint("index")],
        "drumline/browser": [entryPoint("../shared/client/web/browser/index")],
        "drumline/client": [entryPoint("../shared/client/index")],
        "drumline/kv": [entryPoint("kv")],
        "drumline/objects": [entryPoint("objects")],
        "drumline/objects/testing": [entryPoint("testkit/test-objects")],
        "drumline/react": [entryPoint("../shared/client/web/react/index")],
        "drumline/server": [entryPoint("../deploy/server/index")],
        "drumline/testing": [entryPoint("testing")],
        "prom-client": [join(ROOT, "node_modules/prom-client/index.d.ts")],
      },
      skipLibCheck: true,
    });
    const problems = ts.getPreEmitDiagnostics(program).map(({ file, start = 0, messageText }) => {
      const line = file === undefined ? 0 : file.getLineAndCharacterOfPosition(start).line + 1;
      const name = file?.fileName.slice(folder.length + 1);
      return `${name}:${line}: ${ts.flattenDiagnosticMessageText(messageText, "\n")}`;
    });
    assert.deepEqual(problems, []);
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
});

test("the index links to every page of docs/", () => {
  // The generated reference of the API has an index of its own.
  const pages = textFiles()
    .filter((path) => /^docs\/(?!README|reference\/api\/(?!README)).*\.md$/.test(path))
    // A page that has moved stays behind for old links. The index links to the new one.
    .filter((path) => !read(path).includes("This page has moved to"));
  assert.ok(pages.length > guides.length);
  const index = read("docs/README.md");
  assert.deepEqual(
    pages.filter((path) => !index.includes(`(${path.slice("docs/".length)})`)),
    [],
  );
});
