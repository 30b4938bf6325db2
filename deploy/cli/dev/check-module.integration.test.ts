/** Tests that a module of objects is loaded again for each check, and that errors say what is wrong with it. */
import assert from "node:assert/strict";
import { mkdirSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { tempDir } from "../../../test/kit/temp.js";
import { ROOT } from "../../../test/repo/scan.js";
import { checkModule } from "./check-module.js";

test("a module is read again after each change, also in the files that it imports", async () => {
  const directory = await tempDir();
  mkdirSync(join(directory, "node_modules"));
  symlinkSync(ROOT, join(directory, "node_modules", "drumline"));
  const file = join(directory, "account.mjs");
  const write = (name: string, text: string): void => writeFileSync(join(directory, name), text);
  write("account.mjs", 'export * from "./objects.mjs";');
  const define = (commands: string): void => {
    const object = `defineObject("account", { initial: () => ({ balance: 0 }), commands: { ${commands} } })`;
    write("objects.mjs", `import { defineObject } from "drumline/objects";\nexport const Account = ${object};`);
  };
  define("async deposit() {}");
  await assert.rejects(checkModule(file), {
    code: "DL_ERR_APP_INVALID",
    message: /account\.mjs cannot be loaded: .*async/,
  });
  define("deposit() {}");
  assert.equal((await checkModule(file)).app, "account");
  for (const text of [
    'import { Account } from "./objects.mjs"; export default { Account };',
    'export { Account as default } from "./objects.mjs";',
  ]) {
    write("bank.mjs", text);
    assert.equal((await checkModule(join(directory, "bank.mjs"))).app, "bank");
  }
  write("bank.cjs", 'module.exports = { ...require("./objects.mjs") };');
  assert.equal((await checkModule(join(directory, "bank.cjs"))).app, "bank");
  write("bank.mjs", 'export default { app: { name: "own", kind: "memory", create() {} } };');
  assert.equal((await checkModule(join(directory, "bank.mjs"))).app, "own");
  write("objects.mjs", "process.exit(1);");
  await assert.rejects(checkModule(file), { code: "DL_ERR_APP_INVALID", message: /exits the process/ });
  write("objects.mjs", "export const nothing = 1;");
  await assert.rejects(checkModule(file), { code: "DL_ERR_APP_INVALID", message: /export "app" is missing/ });
  await assert.rejects(checkModule(join(directory, "x.mjs")), { code: "DL_ERR_APP_UNKNOWN" });
});
