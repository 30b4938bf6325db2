/** Which unhandled errors a host survives. */
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { runProgram } from "../../../test/kit/child.js";
import { tempDir } from "../../../test/kit/temp.js";
import { HANG_MS } from "../../../test/kit/wait.js";

const url = (path: string): string => JSON.stringify(new URL(path, import.meta.url).href);

async function outcomeOf(code: string): Promise<string> {
  const cwd = await tempDir();
  writeFileSync(
    join(cwd, "app.mjs"),
    `import { surviveStrayErrors } from ${url("./stray-errors.js")};
    import { noMetrics } from ${url("../../../shared/env/env.js")};
    import { decodeValue as ownFunction } from ${url("../../../shared/objects/value.js")};
    surviveStrayErrors({ logger: { error: () => console.log("logged") }, metrics: noMetrics });
    ${code};`,
  );
  const { code: exit, lines } = await runProgram(["app.mjs"], { cwd, stallMs: HANG_MS });
  return `${exit} ${lines.join()}`.trim();
}

test("errors that the application leaves behind are logged", async () => {
  const all = [
    'void (async () => new URL("no url"))()',
    'Promise.reject("a text")',
    "setTimeout(() => null.x)",
    "setTimeout(() => ownFunction(new Uint8Array(0)))",
  ];
  assert.equal(await outcomeOf(all.join(";\n")), `0 ${all.map(() => "logged")}`);
});

test("errors of Drumline's own code end the process", async () => {
  assert.equal(await outcomeOf("setTimeout(ownFunction, 0, new Uint8Array(0))"), "1");
  assert.equal(await outcomeOf("Promise.resolve(new Uint8Array(0)).then(ownFunction)"), "1");
});
