/** Modules of objects that have a copy of the package of their own. */
import assert from "node:assert/strict";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { ObjectMachine } from "../../../nodehost/objects/state/machine.js";
import { isObjectApp } from "../../../nodehost/objects.js";
import { tempDir } from "../../../test/kit/temp.js";
import { loadApps } from "./apps.js";

test("an app of objects that another copy made runs on the host's own state machine", async () => {
  const file = join(await tempDir(), "bank.mjs");
  const copy = new URL("../../../nodehost/objects/state/machine.js?copy", import.meta.url);
  const source = `import { ObjectMachine } from "${copy}";
    const definitions = new Map([["account", { name: "account" }]]);
    const create = (_, replicaId) => new ObjectMachine(replicaId, definitions, {});
    export const app = { name: "bank", kind: "concurrent", create, [Symbol.for("drumline.holdsObjects")]: true };`;
  await writeFile(file, source);
  const [app] = await loadApps([file]);
  assert.ok(app?.kind === "concurrent" && isObjectApp(app));
  const machine = await app.create(1, 2);
  assert.ok(machine instanceof ObjectMachine);
  assert.deepEqual([machine.replicaId, [...machine.definitions.keys()]], [2, ["account"]]);
});

test("an ES module in a CommonJS project is refused with the remedy, and other failures without it", async () => {
  const folder = await tempDir();
  await writeFile(join(folder, "package.json"), '{ "type": "commonjs" }');
  const failureOf = async (name: string, source: string): Promise<string> => {
    await writeFile(join(folder, name), source);
    return await loadApps([join(folder, name)]).then(() => "loaded", String);
  };
  assert.match(await failureOf("compiled.js", 'import "node:fs";'), /cannot be loaded: .*npm pkg set type=module/);
  assert.match(await failureOf("throws.js", 'throw new Error("no luck");'), /cannot be loaded: no luck(?!.*CommonJS)/);
  assert.match(await failureOf("broken.mjs", "export const"), /cannot be loaded: (?!.*CommonJS)/);
});
