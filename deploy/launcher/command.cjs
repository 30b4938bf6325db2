/**
 * Starts the compiled `drumline` command. This file is CommonJS because UV_THREADPOOL_SIZE must be set before libuv
 * starts its thread pool, and the ESM loader starts it with the first asynchronously loaded module.
 */
"use strict";

const { existsSync } = require("node:fs");
const { enableCompileCache } = require("node:module");
const { tmpdir } = require("node:os");
const { join } = require("node:path");
const { pathToFileURL } = require("node:url");
const cacheDirectory = require("./cache-directory.cjs");
const { roleOf, startUp } = require("./start-up.cjs");
const { limitYoungGeneration } = require("./young-generation.cjs");

const role = roleOf(process.argv.slice(2));
if (role !== "command") limitYoungGeneration();
startUp(role);

// With the default of four threads a log write could wait behind four slow file operations.
process.env.UV_THREADPOOL_SIZE ??= "16";

// Cached compiled code makes later starts a third faster. The cache depends on V8's flags, so it is enabled only
// after they are set.
const cache = process.env.NODE_COMPILE_CACHE ?? cacheDirectory(tmpdir());
if (cache !== undefined) enableCompileCache(cache);

const root = join(__dirname, "..", "..");
const main = join(root, "dist", "deploy", "cli", "main.js");
if (!existsSync(main)) {
  // In a checkout the user has to build; a package without dist was packed or installed without its build scripts.
  const isCheckout = existsSync(join(root, "tsconfig.json"));
  const what = isCheckout ? "not built yet: run npm start" : "this package has no build: install it with its scripts";
  process.stderr.write(`drumline: ${what}\n`);
  process.exitCode = 1;
} else {
  import(pathToFileURL(main).href).catch((error) => {
    process.stderr.write(`drumline: ${error?.stack ?? error}\n`);
    process.exitCode = 70;
  });
}
