/** Distinguishes an application's files from Drumline's, and finds project files such as package.json. */
import { existsSync } from "node:fs";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";

/** The diagnostics channel that gets the path of each file just before it is bundled. */
export const BUNDLED_FILE_DIAGNOSTICS_CHANNEL = "drumline:source";

/**
 * The folders with Drumline's compiled code. Looking for node_modules in a path is not enough to recognize that code,
 * because a linked package (`npm link`) lies outside node_modules.
 */
const OWN = ["../../../", "../../../../proto/gen/"].map((folder) => fileURLToPath(new URL(folder, import.meta.url)));

/** True if the file belongs to this copy of Drumline. */
export function isDrumlineFile(path: string): boolean {
  return OWN.some((folder) => path.startsWith(folder));
}

/** True if the file has a TypeScript extension. */
export function isTypeScript(path: string): boolean {
  return /\.([cm]?ts|tsx)$/.test(path);
}

/** Finds the file called `name` in `folder`, or else in the nearest ancestor folder that has such a file. */
export function findFileUpwards(folder: string, name: string): string | undefined {
  const path = join(folder, name);
  if (existsSync(path)) return path;
  return dirname(folder) === folder ? undefined : findFileUpwards(dirname(folder), name);
}
