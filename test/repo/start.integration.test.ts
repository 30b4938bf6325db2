/**
 * Loading modules takes most of the time in which a command or host starts. Packages and folders that an entry point
 * does not need at every start must not be in its static imports.
 */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join, posix } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";

const DIST = fileURLToPath(new URL("../..", import.meta.url));
const NOT_NEEDED = {
  "nodehost/index.js": ["nats", "prom-client", "yaml", "zod", "master/"],
  "deploy/cli/main.js": ["lmdb", "nats", "prom-client", "yaml", "zod", "master/loop/", "master/plan/"],
  "deploy/cli/process/run-nodehost.js": ["nats", "master/db/", "master/loop/", "master/plan/"],
};

/** All modules and packages that are loaded with this one, each with the module that imports it first. */
function loadedBy(entry: string): ReadonlyMap<string, string> {
  const from = new Map([[entry, ""]]);
  for (const path of from.keys()) {
    if (!/^(shared|nodehost|master|deploy)\//.test(path)) continue;
    const code = readFileSync(join(DIST, path), "utf8");
    for (const [, specifier = ""] of code.matchAll(/^(?:import|export)\b[^;]*?"([^"]+)";/gm)) {
      const target = specifier.startsWith(".") ? posix.join(posix.dirname(path), specifier) : specifier;
      if (!from.has(target)) from.set(target, path);
    }
  }
  return from;
}

for (const [entry, parts] of Object.entries(NOT_NEEDED)) {
  test(`${entry} starts without ${parts.join(", ")}`, () => {
    const loaded = loadedBy(entry);
    assert.ok(loaded.size > 20, "imports were not found");
    const needless = [...loaded].filter(([target]) => {
      return parts.some((part) => target === part || (part.endsWith("/") && target.startsWith(part)));
    });
    assert.deepEqual(
      needless.map(([target, by]) => `${target}, imported by ${by}`),
      [],
    );
  });
}
