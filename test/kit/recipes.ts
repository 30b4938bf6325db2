/** Takes commands from the manual, so that tests run them as they are printed. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { ROOT } from "./end-to-end.js";

/** The one block of code on a page that contains `text`. */
export function printed(page: string, text: string): string {
  const blocks = [...readFileSync(join(ROOT, page), "utf8").matchAll(/^```\w*\n([\s\S]*?)^```$/gm)];
  const [found = "", ...others] = blocks.map(([, code = ""]) => code).filter((code) => code.includes(text));
  assert.ok(found !== "" && others.length === 0, `${page} must have one block with ${text}`);
  return found;
}
