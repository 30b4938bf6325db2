/** Loads TypeScript projects of the shapes that people have. */
import assert from "node:assert/strict";
import { symlinkSync } from "node:fs";
import { createRequire, register } from "node:module";
import { join } from "node:path";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import { runInNewContext } from "node:vm";
import { isObjectApp, Refusal } from "../../../nodehost/objects.js";
import { createProject, type ProjectFiles } from "../../../test/kit/project.js";
import { loadApps } from "./apps.js";
import { importTypeScript } from "./typescript.js";

async function load(files: ProjectFiles, entry = "app.ts"): Promise<Record<string, unknown>> {
  return { ...(await importTypeScript(join(await createProject(files), entry))) };
}

for (const type of ["module", "commonjs", undefined]) {
  test(`a package of type ${type} has all forms of imports, and the syntax that needs a compiler`, async () => {
    const { values, Refusal: found } = await load(
      {
        "package.json": { type, imports: { "#own": "./src/own.ts" } },
        "tsconfig.json": '\ufeff{ // a comment\n "extends": "./base", }',
        "base.json": { compilerOptions: { paths: { "@/*": ["./src/*"] }, experimentalDecorators: true } },
        "src/app.ts": `import { a } from "./a.js"; import { b } from "./b"; import { c } from "./c.ts";
          import { d } from "./d"; import { e } from "@/e"; import { own } from "#own"; import { Shape } from "./types";
          import data from "./data.json"; import typed from "./data.json" with { type: "json" };
          import { old } from "./old.cjs"; import legacy = require("./legacy.cts");
          export { Refusal } from "drumline/objects";
          enum Size { Small = 7 }
          namespace Space { export const n = 8; }
          const mark = (target: object, key: string) => void Reflect.set(target, "marked", key);
          class Item { constructor(readonly size: number) {} @mark sell(shape?: Shape) { return Item; } }
          const item = new Item(await Promise.resolve(Size.Small));
          const { late } = await import("./late.js");
          export const values = [a, b, c, d, e, own, item.size, Space.n, data.n, typed.n, old, legacy, late,
            Reflect.get(item, "marked"), Item.name];`,
        "src/a.ts": "export const a: number = 1;",
        "src/a.js": 'export const a = "left by the compiler";',
        "src/b.ts": "\ufeffexport const b = 2;\r\n",
        "src/c.ts": "export const c = 3;",
        "src/d/index.ts": "export const d = 4;",
        "src/e.ts": "export const e = 5;",
        "src/own.ts": "export const own = 6;",
        "src/types.ts": "export interface Shape {}",
        "src/data.json": { n: 9 },
        "src/old.cjs": 'exports.old = require("node:path").basename("/10");',
        "src/legacy.cts": "export = 11;",
        "src/late.ts": "export const late = 12;",
      },
      "src/app.ts",
    );
    assert.deepEqual(values, [1, 2, 3, 4, 5, 6, 7, 8, 9, 9, "10", 11, 12, "sell", "Item"]);
    assert.equal(found, Refusal, "the module shares the host's copy of the package");
  });
}

test("installed packages are not bundled, and linked sources are compiled", async () => {
  const directory = await createProject({
    "app.ts": `import { hidden, place } from "common"; import common from "common"; import modern, { url } from "modern";
      import { linked } from "@our/linked"; import { built } from "built"; import manifest from "modern/package.json";
      let optional = "missing";
      try { optional = require("not-installed"); } catch {}
      export const values = [hidden, place, modern, url, linked, built, manifest.type, optional];
      export const same = [common, await import("modern").then((again) => again.default)];`,
    "node_modules/common/index.js": 'Object.assign(exports, { ["hid" + "den"]: 1, place: __dirname });',
    "node_modules/modern/package.json": {
      type: "module",
      exports: { ".": { module: "./wrong.js", import: "./right.js" }, "./package.json": "./package.json" },
    },
    "node_modules/modern/right.js": "export default await 2; export const url = import.meta.url;",
    "node_modules/@our/.keep": "",
    "linked/package.json": { main: "index.ts" },
    "linked/index.ts": "export const linked: number = 3;",
    "built/index.js": "exports.built = module.filename;",
  });
  symlinkSync(join(directory, "linked"), join(directory, "node_modules/@our/linked"));
  symlinkSync(join(directory, "built"), join(directory, "node_modules/built"));
  const { values, same }: Record<string, unknown[]> = { ...(await importTypeScript(join(directory, "app.ts"))) };
  const [common, modern] = [join(directory, "node_modules/common"), join(directory, "node_modules/modern/right.js")];
  const built = join(directory, "built/index.js");
  assert.deepEqual(values, [1, common, 2, pathToFileURL(modern).href, 3, built, "module", "missing"]);
  assert.equal(same?.[0], createRequire(import.meta.url)(common));
  assert.equal(same?.[1], 2);
});

test("each file sees its own path, and stack traces name its lines", async () => {
  const directory = await createProject({
    "app.ts": `export * from "./lib/part.js"; export * from "./lib/usual.js";
      export const { computed } = await import(["./com", "puted.mjs"].join(""));
      export const { computed: byUrl } = await import(new URL("./computed.mjs", import.meta.url).href);`,
    "computed.mjs": "export const computed = 1;",
    "lib/part.ts": `#!/usr/bin/env node
      export const place = [import.meta.url, import.meta.dirname, __dirname, __filename, import.meta.resolve("./x")];
      interface Unseen {}
      export const stack = new Error().stack;`,
    "lib/usual.ts": `import { createRequire } from "node:module";
      const require = createRequire(import.meta.url);
      const __dirname = "its own";
      export const usual = [require("./near.json"), __dirname];`,
    "lib/near.json": "2",
  });
  const found: Record<string, unknown> = { ...(await importTypeScript(join(directory, "app.ts"))) };
  const [lib, part] = [join(directory, "lib"), join(directory, "lib/part.ts")];
  assert.deepEqual(found["place"], [pathToFileURL(part).href, lib, lib, part, pathToFileURL(join(lib, "x")).href]);
  assert.deepEqual([found["computed"], found["byUrl"], found["usual"]], [1, 1, [2, "its own"]]);
  assert.ok(String(found["stack"]).includes(`${part}:4:`), String(found["stack"]).slice(0, 1_000));
});

test("tsconfig.json counts for imported files, and their default imports of compiled packages work", async () => {
  const { values } = await load({
    "package.json": { type: "module" },
    "tsconfig.json": { compilerOptions: { experimentalDecorators: true, useDefineForClassFields: false } },
    "app.ts": 'export * from "./part.js";',
    "part.ts": `import named, { one } from "named"; import two from "defaulted";
      const mark = (target: object, key: string) => void Reflect.set(target, "marked", key);
      class Item { unset?: number; @mark sell() {} }
      export const values = [Reflect.get(new Item(), "marked"), Object.keys(new Item()), named.one, one, two];`,
    "node_modules/named/package.json": {},
    "node_modules/defaulted/package.json": {},
    "node_modules/named/index.js": "exports.__esModule = true; exports.one = 1;",
    "node_modules/defaulted/index.js": "exports.__esModule = true; exports.default = 2;",
  });
  assert.deepEqual(values, ["sell", [], 1, 1, 2]);
});

test("export * passes on the exports of packages, also through other files", async () => {
  const exported = await load({
    "app.ts": 'export * from "./index.js"; export * from "common"; export const own = 1, both = "own";',
    "index.ts": 'export * from "modern"; export * from "./inner.js";',
    "inner.ts": 'export * from "deep";',
    "node_modules/common/index.js": "exports.common = 2; exports.both = 0;",
    "node_modules/deep/index.js": "exports.deep = 4;",
    "node_modules/modern/package.json": { type: "module", main: "index.js" },
    "node_modules/modern/index.js": "export const modern = 3; export default 0;",
  });
  assert.deepEqual(exported, { own: 1, both: "own", common: 2, modern: 3, deep: 4 });
});

test("the files of a CommonJS project have module, and none of them is the main one", async () => {
  const directory = await createProject({
    "package.json": {},
    "app.ts": `import { place } from "./lib/part"; import "./lib/script"; import "./lib/typed"; import "./lib/guarded";
      import { own } from "./lib/own";
      export const values = [require.main === module, !module.parent, own, ...place];`,
    "lib/part.ts": 'export const place = [module.filename, require.resolve("./near.json")];',
    "lib/script.ts": 'import "node:os"; if (require.main === module) throw new Error("main"); module.exports = 1;',
    "lib/typed.ts": 'export interface Shape {} if (require.main === module) throw new Error("main");',
    "lib/guarded.ts": 'export const a = 1; if (typeof module !== "undefined") module.exports = { a };',
    "lib/own.ts": 'const module = "its own"; export const own = module;',
    "lib/near.json": "1",
    "mixed.ts": "export const a = 1; module.exports.b = 2;",
  });
  const { values }: Record<string, unknown> = { ...(await importTypeScript(join(directory, "app.ts"))) };
  assert.deepEqual(values, [false, false, "its own", join(directory, "lib/part.ts"), join(directory, "lib/near.json")]);
  await assert.rejects(importTypeScript(join(directory, "mixed.ts")), /mixed\.ts has both export and module\.exports/);
});

test("functions and classes keep their names and source positions, and run from their source text", async () => {
  const line = "export const stackOf = (inner = () => 0, more = () => 1) => [inner, more, new Error().stack][2];";
  const { inPage, names, stackOf } = await load({
    "app.ts": `${line}
      import { Item as Other } from "./other.js";
      class Item {}
      export const names = [Item.name, Other.name];
      export function inPage() {
        const arrow = (): number => 1;
        function plain() {}
        class Item {}
        return [arrow.name, plain.name, Item.name, "__name("].join();
      }`,
    "other.ts": "export class Item {}",
  });
  assert.deepEqual([names, runInNewContext(`(${inPage})()`)], [["Item", "Item"], "arrow,plain,Item,__name("]);
  assert.match((stackOf as () => string)(), new RegExp(`app\\.ts:1:${line.indexOf("new Error") + 1}\\)`));
});

test("a project that asks for the types of decorated members is warned", async (t) => {
  const warning = t.mock.method(process, "emitWarning", () => {});
  await load({
    "tsconfig.json": { compilerOptions: { experimentalDecorators: true, emitDecoratorMetadata: true } },
    "app.ts": "const mark = () => {}; export class Item { @mark sell() {} }",
  });
  assert.match(String(warning.mock.calls[0]?.arguments[0]), /emitDecoratorMetadata in .* has no effect/);
});

test("hosts load objects from TypeScript, also behind JavaScript, and name the location of a mistake", async () => {
  const directory = await createProject({
    "bank.ts": `import { defineObject } from "drumline/objects"; enum Start { Balance }
      export const Account = defineObject("account", { initial: () => ({ n: Start.Balance }), commands: {} });`,
    "front.mjs": 'export * from "./bank.ts";',
    "common.cts": 'module.exports = { ...require("./bank") };',
    "syntax.ts": 'import "./broken.js";',
    "broken.ts": "\nconst a = ;",
    "missing.ts": 'import "not-installed";',
    "throws.ts": '\n\nthrow new Error("at the start");',
  });
  const apps = await loadApps(["bank.ts", "front.mjs", "common.cts"].map((name) => join(directory, name)));
  assert.deepEqual(
    apps.filter(isObjectApp).map(({ name }) => name),
    ["bank", "front", "common"],
  );
  for (const [name, message] of [
    ["syntax.ts", /cannot be loaded: .*broken\.ts:2:11: Unexpected ";"/],
    ["missing.ts", /missing\.ts:1:8: Could not resolve "not-installed"/],
    ["throws.ts", /at the start \(.*throws\.ts:3:7\)/],
  ] as const) {
    await assert.rejects(loadApps([join(directory, name)]), { code: "DL_ERR_APP_INVALID", message });
  }
});

// This test comes last, because its hook cannot be removed.
test("a module loads under a hook that marks the URLs of modules, as OpenTelemetry's does", async () => {
  const hook = `export async function resolve(specifier, context, next) {
    const found = await next(specifier, context);
    return found.url.includes("app.ts") ? { ...found, url: found.url + "&traced" } : found;
  }`;
  register(`data:text/javascript,${encodeURIComponent(hook)}`);
  assert.deepEqual(await load({ "app.ts": "export const n: number = 1;" }), { n: 1 });
});
