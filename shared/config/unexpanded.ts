/**
 * Finds text in a setting that its author expected a shell to expand or to remove.
 *
 * Invariant: a directory that already holds data is accepted under any name, so that its data stays reachable.
 */
import { existsSync, readdirSync, statSync } from "node:fs";
import { dirname, isAbsolute } from "node:path";

/** Matches `$HOME`, `${HOME}`, Kubernetes' `$(HOME)` and `%HOME%`. */
const VARIABLE = /\$\{[^}]*\}?|\$\([^)]*\)?|\$[A-Za-z_]\w*|%[A-Za-z_]\w+%/;
/** Matches a leading `~` or `~user`. */
const HOME = /^~[^/]*/;
/**
 * Matches a trailing comment. YAML allows a comment after a value, but the environment files of Docker and systemd do
 * not. In those files, the comment becomes part of the value.
 */
const COMMENT = /\s#/;

/** Describes the mistake in a name or label, if it has one. */
export function findUnexpandedText(text: string, isFromEnvironment = false): string | undefined {
  const [variable] = VARIABLE.exec(text) ?? [];
  if (variable !== undefined) return `${variable} is not replaced here: write its value instead`;
  return isFromEnvironment && COMMENT.test(text) ? "# begins no comment here: put it on a line of its own" : undefined;
}

/**
 * Describes the mistake in a path, if it has one. Such a path is usually relative, so a start from another working
 * directory would find no data.
 */
export function findUnexpandedPath(path: string, isFromEnvironment = false): string | undefined {
  const mistake = findInPath(isAbsolute(path) ? missingPartOf(path) : path, isFromEnvironment);
  return mistake === undefined || holdsData(path) ? undefined : mistake;
}

/** Like `findUnexpandedPath`, but accepts any new directory below an existing one, such as that of a further host. */
export function findUnexpandedNewPath(path: string): string | undefined {
  return findInPath(missingPartOf(path), false);
}

function findInPath(path: string, isFromEnvironment: boolean): string | undefined {
  const [home] = HOME.exec(path) ?? [];
  if (home !== undefined) return `${home} is not replaced here: give the whole path`;
  return findUnexpandedText(path, isFromEnvironment);
}

/** Leaves out the directories that exist, because a project may well lie in `/srv/a$b`. */
function missingPartOf(path: string): string {
  let existing = path;
  while (!existsSync(existing) && existing !== dirname(existing)) existing = dirname(existing);
  return existing === "." ? path : path.slice(existing.length);
}

function holdsData(path: string): boolean {
  return existsSync(path) && (!statSync(path).isDirectory() || readdirSync(path).length > 0);
}
