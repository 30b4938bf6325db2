/**
 * Writes docs/reference/errors.md from the table of error codes in the compiled shared/errors.ts.
 *
 *   node deploy/build/gen-errors.mjs                     writes docs/reference/errors.md from dist
 *   node deploy/build/gen-errors.mjs --print <errors.js> prints the text for that module (used by a test)
 *
 * Run it after `npm run build` whenever a code is added or its text changes. Uses node:* only.
 */
import { writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { pathToFileURL } from "node:url";

const root = resolve(import.meta.dirname, "..", "..");

const HEAD = `# Error codes

Every Drumline error has one of the codes below. This page is generated from \`shared/errors.ts\` by \`npm run docs\`.

The **outcome** says whether the failed request took effect:

- \`rejected\`: the request had no effect.
- \`unknown\`: the request may have taken effect, or may still do so.
- \`applied\`: the request took effect, but its result was lost.

The table lists each code's usual outcome. An individual error can have a different one, so always check \`error.outcome\`.

**Retry** says whether the same request may succeed later. After the outcome \`unknown\`, a retry can apply a command twice.
For example, a deposit that fails with \`DL_ERR_TIMEOUT\` may already be in the account.

A client retries a call until its timeout, and may then report the error of an earlier attempt. For example,
\`DL_ERR_NOT_LEADER\` after the full timeout means that the client reached no leader in that time.

The library throws an \`OpError\` with \`code\`, \`outcome\`, \`retryable\`, \`message\` and \`hint\` (the column "try").
The \`drumline\` command prints \`drumline: <code>: <message>\` and \`try: <hint>\`. gRPC responses carry the code and the
outcome in a trailer. Use \`code\` and \`outcome\` to distinguish errors: messages may be reworded, and other properties are
internal.

| code | outcome | retry | what happened | try |
|---|---|---|---|---|
`;

function render(codes) {
  const rows = Object.entries(codes).map(([code, { outcome, retryable, text, try: hint }]) => {
    return `| \`${code}\` | ${outcome} | ${retryable ? "yes" : "no"} | ${text} | ${hint} |`;
  });
  return `${HEAD}${rows.join("\n")}\n`;
}

const [flag, from] = process.argv.slice(2);
const print = flag === "--print";
const { ERROR_CODES } = await import(pathToFileURL(print ? resolve(from) : join(root, "dist/shared/errors.js")).href);
const text = render(ERROR_CODES);
if (print) process.stdout.write(text);
else writeFileSync(join(root, "docs/reference/errors.md"), text);
