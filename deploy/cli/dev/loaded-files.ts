/**
 * Finds out which source files this process loads. The bundler (esbuild) and V8 report each file as they load it. So it
 * does not matter whether a file is reached by `import`, `require`, a subpath import such as `#name`, or a computed
 * path.
 */
import { subscribe } from "node:diagnostics_channel";
import { existsSync, readFileSync, statSync } from "node:fs";
import { Session } from "node:inspector";
import { createRequire } from "node:module";
import { dirname, isAbsolute, resolve, sep } from "node:path";
import { fileURLToPath } from "node:url";
import { BUNDLED_FILE_DIAGNOSTICS_CHANNEL, findFileUpwards, isDrumlineFile } from "../process/project-files.js";

/** The path of a source file, and its `fileFingerprint` at the time when it was loaded. */
export type LoadedFile = readonly [path: string, version: string];

/**
 * Starts to record the source files that this process loads, except those of installed packages. Each call of the
 * returned function returns the files that were loaded since the previous call.
 */
export function trackLoadedFiles(): () => LoadedFile[] {
  const known = new Set<string>();
  const fresh: LoadedFile[] = [];
  const add = (path: string): void => {
    if (known.has(path)) return;
    known.add(path);
    if (path.includes(`${sep}node_modules${sep}`) || isDrumlineFile(path)) return;
    fresh.push([path, fileFingerprint(path)]);
    // Watch the nearest package.json too, because its fields `imports`, `exports` and `type` decide what is loaded.
    const manifest = findFileUpwards(dirname(path), "package.json");
    if (manifest !== undefined) add(manifest);
  };
  const addSettings = (path: string | undefined): void => {
    if (path === undefined || known.has(path)) return;
    add(path);
    for (const base of basesOf(path)) addSettings(base);
  };
  subscribe(BUNDLED_FILE_DIAGNOSTICS_CHANNEL, (path) => {
    add(String(path));
    addSettings(findFileUpwards(dirname(String(path)), "tsconfig.json"));
  });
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
    // V8 does not report JSON files, because they are not scripts. Node keeps them in `require.cache`, even if they
    // were imported.
    for (const path of Object.keys(cache)) add(path);
    return fresh.splice(0);
  };
}

/**
 * Returns the files that this tsconfig.json names in `extends`, but only the project's own. The function uses a regular
 * expression instead of `JSON.parse`, because the file may have comments.
 */
function basesOf(path: string): string[] {
  const [, list = ""] =
    /"extends"\s*:\s*("[^"]*"|\[[^\]]*\])/.exec(existsSync(path) ? readFileSync(path, "utf8") : "") ?? [];
  return [...list.matchAll(/"(\.[^"]*?)(\.json)?"/g)].map(([, name]) => resolve(dirname(path), `${name}.json`));
}

/** Returns a string that changes whenever the file does, or "" if there is no such file. */
export function fileFingerprint(path: string): string {
  try {
    const { mtimeMs, size, ino } = statSync(path);
    return `${mtimeMs} ${size} ${ino}`;
  } catch {
    return "";
  }
}
