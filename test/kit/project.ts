/** A project of a user in a temporary directory, with this package linked into it. */
import { mkdirSync, realpathSync, renameSync, symlinkSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { ROOT } from "./end-to-end.js";
import { tempDir } from "./temp.js";

/** Contents by path. An object is written as JSON. */
export type ProjectFiles = Readonly<Record<string, string | object>>;

/** Resolves to the directory, whose name has characters that URLs and shells treat specially. */
export async function createProject(files: ProjectFiles): Promise<string> {
  const directory = join(realpathSync(await tempDir()), "my prøject #1");
  mkdirSync(join(directory, "node_modules"), { recursive: true });
  symlinkSync(ROOT, join(directory, "node_modules", "drumline"));
  saveFiles(directory, files);
  return directory;
}

/** Saves as many editors do: writes another file, and renames it. */
export function saveFiles(directory: string, files: ProjectFiles): void {
  for (const [name, content] of Object.entries(files)) {
    const path = join(directory, name);
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(`${path}~`, typeof content === "string" ? content : JSON.stringify(content));
    renameSync(`${path}~`, path);
  }
}
