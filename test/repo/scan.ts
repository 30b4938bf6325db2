/** Reads the repository for the repository tests: files, their text without comments and strings, and their imports. */
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { dirname, join, posix } from "node:path";

export const ROOT = dirname(createRequire(import.meta.url).resolve("drumline/package.json"));

const CODE_FOLDERS = ["shared", "nodehost", "master", "test", "deploy", "examples"];
const TEXT_FOLDERS = [...CODE_FOLDERS, "proto", "docs", ".ci"];
const NOT_OURS = new Set(["node_modules", "gen", "dist", ".build", "coverage"]);

/** Paths from the root, sorted. */
function walk(folder: string): string[] {
  if (!existsSync(join(ROOT, folder))) return [];
  const found: string[] = [];
  for (const item of readdirSync(join(ROOT, folder), { withFileTypes: true })) {
    const path = `${folder}/${item.name}`;
    if (item.isDirectory() && !NOT_OURS.has(item.name)) found.push(...walk(path));
    else if (item.isFile()) found.push(path);
  }
  return found.sort();
}

export function codeFiles(): string[] {
  return CODE_FOLDERS.flatMap(walk).filter((path) => /\.(ts|mjs|cjs)$/.test(path));
}

/** All files that people read: code, protocols, documents, scripts. */
export function textFiles(): string[] {
  // `.git` is a file in a linked working tree.
  const generated = new Set(["package-lock.json", ".git"]);
  const top = readdirSync(ROOT, { withFileTypes: true }).filter((item) => item.isFile() && !generated.has(item.name));
  const below = TEXT_FOLDERS.flatMap(walk).filter((path) =>
    /\.(ts|mjs|cjs|proto|md|yaml|yml|json|conf|service|sh|html|css)$|\/run$/.test(path),
  );
  return [...top.map((item) => item.name), ...below];
}

export function read(path: string): string {
  return readFileSync(join(ROOT, path), "utf8");
}

export function isTest(path: string): boolean {
  return /(\.test|(^|\/|-)suite|\/test-[\w-]+)\.ts$|\/testing\//.test(path) || path.startsWith("test/");
}

/** Replaces comments by spaces; strings and line numbers stay. */
function withoutComments(text: string): string {
  return text.replace(/\/\*[\s\S]*?\*\/|(?<=^|\s)\/\/[^\n]*/g, (match) => match.replace(/[^\n]/g, " "));
}

/** Replaces comments and the content of strings by spaces; line numbers stay. */
export function codeOnly(text: string): string {
  const pattern = /\/\*[\s\S]*?\*\/|\/\/[^\n]*|"(?:\\.|[^"\\\n])*"|'(?:\\.|[^'\\\n])*'|`(?:\\.|[^`\\])*`/g;
  return text.replace(pattern, (match) => match.replace(/[^\n]/g, " "));
}

export interface Import {
  /** As written in the source. */
  readonly specifier: string;
  /** For relative imports the source path from the root (".ts" instead of ".js"), otherwise the specifier. */
  readonly target: string;
  readonly line: number;
}

/** Static and dynamic imports, and re-exports. */
export function importsOf(path: string, text: string): Import[] {
  const pattern = /(?:(?<!")\bfrom\s+|\bimport\s*\(\s*|^\s*import\s+)"([^"\s]+)"/gm;
  return [...withoutComments(text).matchAll(pattern)].map((match) => {
    const specifier = match[1] ?? "";
    const resolved = posix.join(posix.dirname(path), specifier).replace(/\.js$/, ".ts");
    const line = text.slice(0, match.index).split("\n").length;
    return { specifier, target: specifier.startsWith(".") ? resolved : specifier, line };
  });
}

/** Returns "path:line: what" for every line that matches. */
export function findLines(path: string, text: string, pattern: RegExp, what: string): string[] {
  return text.split("\n").flatMap((line, index) => (pattern.test(line) ? [`${path}:${index + 1}: ${what}`] : []));
}
