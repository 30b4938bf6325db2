/**
 * Tokens identify people and programs that have no certificate. The tokens are stored in a file that other users must
 * not be able to read:
 *
 *   # role  name  token
 *   read  grafana  0b71c1…
 *
 * Invariants:
 * - Only hashes of tokens are kept, and errors and logs never contain a token.
 * - A file that is refused grants nothing new, but what it revokes is revoked.
 */
import { createHash } from "node:crypto";
import { OpError } from "../../errors.js";
import { decodeTextFile } from "../../input/input-text.js";
import { closestSpelling } from "../../input/nearest.js";
import { CALLER_ROLES, type CallerIdentity, isCallerRole, roleIncludes } from "./identity.js";
import { type FileWatchEnv, throwInvalidConfigFile, type WatchedFileContents, WatchedFiles } from "./watched-files.js";

/** Minimum length of a token, because shorter tokens could be guessed. */
const TOKEN_CHARS_MIN = 32;
/**
 * The permission bits that the token file must not have: write access for the group, and any access for other users.
 * The group may read the file, because Kubernetes mounts secrets with this permission.
 */
const FORBIDDEN_MODE = 0o027;

/** Maps the hash of each token to the caller that owns the token. */
export type CallersByTokenHash = ReadonlyMap<string, CallerIdentity>;
/** The tokens from the token file, which is reloaded when it changes. */
export type WatchedTokenFile = WatchedFiles<"tokenFile", CallersByTokenHash>;

/**
 * Reads the token file immediately, and returns an object that can reload it when it changes. Throws
 * DL_ERR_INVALID_CONFIG, which names the line and what is expected.
 */
export function openTokenFile(tokenFile: string, env: FileWatchEnv): WatchedTokenFile {
  const make = ({ tokenFile: file }: WatchedFileContents<"tokenFile">): CallersByTokenHash => {
    if (file === undefined) {
      env.logger.warn({ tokenFile }, "the token file is missing, so all tokens are refused until it is back");
      return new Map();
    }
    if ((file.mode & FORBIDDEN_MODE) !== 0) {
      throwInvalidConfigFile("tokenFile", tokenFile, `has mode ${file.mode.toString(8)}`, "600: it holds secrets");
    }
    return tableOf(tokenFile, decodeTextFile(file.bytes, `tokenFile ${tokenFile}`));
  };
  return new WatchedFiles({ kind: "tokens", paths: { tokenFile }, env, make, narrow, deleted: "absent" });
}

/**
 * Returns the owner of the token; undefined if it is unknown. Looks the token up by hash, so the lookup time reveals
 * nothing about the token.
 */
export function callerForToken(token: string, table: CallersByTokenHash): CallerIdentity | undefined {
  return table.get(hashOf(token));
}

function tableOf(path: string, text: string): CallersByTokenHash {
  const table = new Map<string, CallerIdentity>();
  for (const [at, line] of text.split("\n").entries()) {
    if (/^\s*(#|$)/.test(line)) continue;
    const [role = "", name = "", token = "", ...more] = line.trim().split(/\s+/);
    const refuse = (problem: string, expected: string): never => {
      throw new OpError("DL_ERR_INVALID_CONFIG", `tokenFile ${path}, line ${at + 1}: ${problem}, expected ${expected}`);
    };
    // Do not quote the line's first word in the error, because it may be the token itself.
    if (!isCallerRole(role)) return refuse("no role at its beginning", CALLER_ROLES.join(", "));
    if (more.length > 0 || token === "") return refuse("not three words", "role, name and token");
    if (token.length < TOKEN_CHARS_MIN) {
      refuse(`a token of ${token.length} characters`, `at least ${TOKEN_CHARS_MIN}, such as \`openssl rand -hex 32\``);
    }
    for (const hash of hashesOf(token)) table.set(hash, { name, role, isHost: false });
  }
  return table;
}

/**
 * Returns the tokens that stay valid when the file is refused: those that it still contains outside of comments. A
 * token whose line now names another role, even a misspelled one, keeps only what both roles allow.
 */
function narrow(valid: CallersByTokenHash, contents: WatchedFileContents<"tokenFile"> | undefined): CallersByTokenHash {
  const kept = new Map<string, CallerIdentity>();
  for (const line of textOf(contents?.tokenFile?.bytes).split("\n")) {
    const words = line
      .replace(/(^|\s)#.*/s, "")
      .trim()
      .split(/\s+/);
    const named = closestSpelling(words[0] ?? "", CALLER_ROLES) ?? "";
    for (const hash of words.flatMap(hashesOf)) {
      const caller = valid.get(hash);
      if (caller === undefined) continue;
      if (!isCallerRole(named) || roleIncludes(named, caller.role)) kept.set(hash, caller);
      else if (roleIncludes(caller.role, named)) kept.set(hash, { ...caller, role: named });
    }
  }
  return kept;
}

/** Returns the text of a refused file, or "" if it has none that can be read. */
function textOf(bytes: Uint8Array | undefined): string {
  try {
    return bytes === undefined ? "" : decodeTextFile(bytes, "tokenFile");
  } catch {
    return "";
  }
}

/** Quotes around a token in the file are rarely meant as part of it, so the token counts with and without them. */
function hashesOf(token: string): string[] {
  return (/^(["']).+\1$/.test(token) ? [token, token.slice(1, -1)] : [token]).map(hashOf);
}

function hashOf(token: string): string {
  return createHash("sha256").update(token).digest("hex");
}
