/**
 * Creates a runnable copy of the compiled tree with one source file changed. Only that file is compiled (transpiled,
 * without type checks), so a mutant takes milliseconds instead of a full build.
 */
import { existsSync } from "node:fs";
import { link, mkdir, readdir, readFile, rm, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import ts from "typescript";
import type { Mutant } from "./mutant.js";

export interface Trees {
  /** Root of the repository, with sources and node_modules. */
  readonly root: string;
  /** The compiled tree that is copied. */
  readonly compiled: string;
  /** Folder for the copies; below the root, so that packages resolve. */
  readonly target: string;
}

/** `find` does not occur exactly once in its file. */
class StaleMutantError extends Error {
  override readonly name = "StaleMutantError";
}

/** Returns the changed source; throws StaleMutantError if `find` does not match exactly once. */
export function mutate(mutant: Mutant, source: string): string {
  const parts = source.split(mutant.find);
  if (parts.length !== 2) {
    throw new StaleMutantError(`mutant ${mutant.id}: find matches ${parts.length - 1} times in ${mutant.file}`);
  }
  return parts.join(mutant.replace);
}

/** Returns the folder of the changed tree. */
export async function buildMutant(mutant: Mutant, trees: Trees): Promise<string> {
  const source = mutate(mutant, await readFile(join(trees.root, mutant.file), "utf8"));
  const folder = await copyTree(mutant.id, trees);
  const compilerOptions = { target: ts.ScriptTarget.ES2025, module: ts.ModuleKind.ESNext, verbatimModuleSyntax: true };
  const { outputText } = ts.transpileModule(source, { compilerOptions, fileName: mutant.file });
  const compiled = join(folder, compiledName(mutant.file));
  await rm(compiled);
  await writeFile(compiled, outputText);
  return folder;
}

/**
 * Copies the compiled tree to the folder `name`. The files are hard links, which is fast: delete a file before writing
 * a new one in its place, or the original changes too.
 */
export async function copyTree(name: string, trees: Trees): Promise<string> {
  const folder = join(trees.target, name);
  await rm(folder, { recursive: true, force: true });
  await linkFolder(trees.compiled, folder);
  return folder;
}

async function linkFolder(from: string, to: string): Promise<void> {
  await mkdir(to, { recursive: true });
  const entries = await readdir(from, { withFileTypes: true });
  const linked = entries.map((entry) => {
    const [source, target] = [join(from, entry.name), join(to, entry.name)];
    if (entry.isDirectory()) return linkFolder(source, target);
    return entry.name.endsWith(".js") ? link(source, target) : undefined;
  });
  await Promise.all(linked);
}

export function compiledName(source: string): string {
  return source.replace(/\.ts$/, ".js");
}

/** The trees of the checkout from which this file was compiled. */
export function findTrees(): Trees {
  const compiled = join(import.meta.dirname, "../..");
  let root = compiled;
  while (!existsSync(join(root, "package.json"))) {
    if (dirname(root) === root) throw new Error("no package.json above the compiled tree");
    root = dirname(root);
  }
  return { root, compiled, target: join(root, `.build/mutants-${process.pid}`) };
}
