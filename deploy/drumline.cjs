#!/usr/bin/env node
/**
 * The `drumline` command. Any version of Node can parse this file, so one that is too old prints a message, not a
 * SyntaxError.
 */
"use strict";

const problem = require("./launcher/node-version.cjs")(process.versions.node);
if (problem === "") require("./launcher/command.cjs");
else {
  process.stderr.write(`drumline: ${problem}\n`);
  process.exitCode = 1;
}
