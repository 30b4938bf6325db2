/**
 * Returns a directory for compiled code that no other user can write to, because Node runs what it finds there. Creates
 * it if needed. Returns undefined if another user created it first or it cannot be created.
 */
"use strict";

const { lstatSync, mkdirSync } = require("node:fs");
const { join } = require("node:path");

const WRITABLE_BY_OTHERS = 0o022;

module.exports = function cacheDirectory(parent) {
  const uid = process.getuid();
  const path = join(parent, `drumline-code-${uid}`);
  try {
    mkdirSync(path, { recursive: true, mode: 0o700 });
    const found = lstatSync(path);
    const isOurs = found.isDirectory() && found.uid === uid && (found.mode & WRITABLE_BY_OTHERS) === 0;
    return isOurs ? path : undefined;
  } catch {
    return undefined;
  }
};
