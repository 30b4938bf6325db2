/**
 * Learns which source files this thread loads, from the engine. So it does not matter whether they are reached by
 * `import`, `require`, a `#name` or a computed path. Hooks of the module loader would miss `require` in Node 20.
 */
import { existsSync, statSync } from "node:fs";
import { Session } from "node:inspector";
import { createRequire } from "node:module";
import { dirname, isAbsolute, join, sep } from "node:path";
import { fileURLToPath } from "node:url";

/** A path, and the version that the file had when it was loaded. */
export type LoadedFile = readonly [path: string, version: string];

/** The compiled code of Drumline, which is outside of node_modules if the package is linked. */
const OWN = ["../../../", "../../../../proto/gen/"].map((folder) => fileURLToPath(new URL(folder, import.meta.url)));

/** Returns a function that returns the files which were loaded since its last call, without installed packages. */
export function trackLoadedFiles(): () => LoadedFile[] {
  const known = new Set<string>();
  const fresh: LoadedFile[] = [];
  const add = (path: string): void => {
    if (known.has(path)) return;
    known.add(path);
    if (path.includes(`${sep}node_modules${sep}`) || OWN.some((folder) => path.startsWith(folder))) return;
    fresh.push([path, versionOf(path)]);
    // Its fields `imports`, `exports` and `type` decide what is loaded.
    const manifest = manifestOf(dirname(path));
    if (manifest !== undefined) add(manifest);
  };
  const session = new Session();
  session.connect();
  session.on("Debugger.scriptParsed", ({ params: { url } }) => {
    if (url.startsWith("file:///")) add(fileURLToPath(url));
    else if (isAbsolute(url)) add(url);
  });
  session.post("Debugger.enable");
  session.post("Debugger.setSkipAllPauses", { skip: true });
  const { cache } = createRequire(import.meta.url);
  return () => {
    // JSON files are no scripts. Node keeps them here, also those that were imported.
    for (const path of Object.keys(cache)) add(path);
    return fresh.splice(0);
  };
}

function manifestOf(folder: string): string | undefined {
  const path = join(folder, "package.json");
  if (existsSync(path)) return path;
  return dirname(folder) === folder ? undefined : manifestOf(dirname(folder));
}

/** Changes when the file does. Empty if there is no such file. */
export function versionOf(path: string): string {
  try {
    const { mtimeMs, size, ino } = statSync(path);
    return `${mtimeMs} ${size} ${ino}`;
  } catch {
    return "";
  }
}
