/**
 * Golden traces from the command line.
 *   npm run sim -- golden [word…]        plays the traces whose name contains a word, and shows differences
 *   npm run sim -- golden --rewrite [word…]   writes the core's present output into them; review the diff before committing
 * Exit code 1 if something differs and nothing was to be rewritten.
 */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { playTrace, readTrace, TRACES, traceFiles } from "./play.js";

const args = process.argv.slice(2);
const rewrite = args.includes("--rewrite");
const words = args.filter((word) => word !== "--rewrite");
let different = 0;
const names = traceFiles().filter((name) => words.length === 0 || words.some((word) => name.includes(word)));
for (const name of names) {
  const written = readTrace(name);
  const { text, differences } = playTrace(name, written);
  if (text === written) continue;
  different += 1;
  if (rewrite) writeFileSync(join(TRACES, name), text);
  process.stdout.write(rewrite ? `rewritten: ${name}\n` : `${differences.join("\n") || `${name}: form`}\n`);
}
process.stdout.write(`${names.length} traces, ${different} ${rewrite ? "rewritten" : "different"}\n`);
if (different > 0 && !rewrite) process.exitCode = 1;
