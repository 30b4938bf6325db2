/** Runs several test files in one process, in which they share loaded modules and optimized code. */
import { pathToFileURL } from "node:url";

for (const file of process.argv.slice(2)) await import(pathToFileURL(file).href);
