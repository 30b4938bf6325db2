/** Version of this program, from its package.json. */
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { fieldsOf } from "../../../shared/input/fields.js";

export function programVersion(): string {
  const path = createRequire(import.meta.url).resolve("drumline/package.json");
  const { version } = fieldsOf(JSON.parse(readFileSync(path, "utf8")));
  return typeof version === "string" ? version : "unknown";
}
