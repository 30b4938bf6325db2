/**
 * Reads the settings in `drumline.yaml`. Values stay strings as they were typed, so that 007 and 1.10 are not changed;
 * the schema of each setting interprets them.
 *
 * Invariant: error messages never quote the file, because it contains passwords.
 */
import { dirname } from "node:path";
import type * as Yaml from "yaml";
import { OpError } from "../errors.js";
import { findPasteMistake } from "./pasted-text.js";
import { resolveSettingPaths } from "./paths.js";

/** The path and the unparsed text of a configuration file. */
export interface ConfigFile {
  readonly path: string;
  readonly text: string;
}

/** The value of one top-level key of the configuration file, and the line of that key. */
export interface ConfigFileEntry {
  /** A string, or lists and maps of strings. Undefined for a key without a value. */
  readonly value: unknown;
  /** The value before its relative paths were resolved. */
  readonly written: unknown;
  readonly line: number;
}

const EMPTY: ReadonlySet<string> = new Set(["", "~", "null", "Null", "NULL"]);

/**
 * Parses the file, and returns its top-level keys with their values and line numbers. Throws DL_ERR_INVALID_CONFIG with
 * the number of the invalid line. The caller passes in the YAML parser, so that the parser is loaded only if there is a
 * file.
 */
export function parseConfigEntries(yaml: typeof Yaml, file: ConfigFile): ReadonlyMap<string, ConfigFileEntry> {
  const lineCounter = new yaml.LineCounter();
  const refuse = (offset: number, what: string): never => {
    const { line, col } = lineCounter.linePos(offset);
    const cause = findPasteMistake(file.text) ?? `line ${line}, column ${col}: ${what}`;
    throw new OpError("DL_ERR_INVALID_CONFIG", `${file.path}, ${cause}`);
  };
  const options = { schema: "failsafe", merge: true, lineCounter, prettyErrors: false, logLevel: "error" } as const;
  const document = yaml.parseDocument(file.text, options);
  const problem = document.errors[0] ?? document.warnings[0];
  if (problem !== undefined) refuse(problem.pos[0], REASONS[problem.code] ?? "this is not valid YAML");
  yaml.visit(document, {
    Alias: (_key, node) => {
      if (node.resolve(document) === undefined) refuse(node.range?.[0] ?? 0, QUOTE);
    },
  });
  const { contents } = document;
  if (contents === null || (yaml.isScalar(contents) && EMPTY.has(String(contents.value)))) return new Map();
  if (!yaml.isMap(contents)) return refuse(contents.range?.[0] ?? 0, 'expected "key: value" lines');
  const values = document.toJS() as Readonly<Record<string, unknown>>;
  const lineOf = (key: string): number => {
    const pair = contents.items.find((item) => yaml.isScalar(item.key) && item.key.value === key);
    return lineCounter.linePos((yaml.isScalar(pair?.key) ? pair.key.range?.[0] : undefined) ?? 0).line;
  };
  return new Map(
    Object.entries(values).map(([key, value]) => {
      const isEmpty = value === null || (typeof value === "string" && EMPTY.has(value));
      const resolved = isEmpty ? undefined : resolveSettingPaths(key, value, dirname(file.path));
      return [key, { value: resolved, written: value, line: lineOf(key) }];
    }),
  );
}

const QUOTE = 'a value that begins with one of @ ` % * & ! must be in quotes: "…"';

/**
 * Replacements for the YAML parser's error messages. The parser's own messages may quote the file, which contains
 * passwords.
 */
const REASONS: Readonly<Partial<Record<Yaml.ErrorCode, string>>> = {
  BAD_SCALAR_START: QUOTE,
  TAG_RESOLVE_FAILED: QUOTE,
  BAD_DQ_ESCAPE: 'a "\\" in double quotes begins an escape sequence: use single quotes',
  DUPLICATE_KEY: "this key occurs twice",
  TAB_AS_INDENT: "a tab cannot indent a line: use spaces",
  MISSING_CHAR: "a closing quote or bracket is missing before this place",
  MULTIPLE_DOCS: "a second document begins here: the file must hold one",
  BAD_INDENT: "a bracket is not closed before this place, or the line is not indented as those around it",
  BLOCK_AS_IMPLICIT_KEY: 'either ": " occurs inside a value, which must then be in quotes, or the indentation is wrong',
  MULTILINE_IMPLICIT_KEY: "this line is not indented as those around it",
};
