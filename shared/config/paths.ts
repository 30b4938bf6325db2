/**
 * Resolves the relative paths in a configuration file against the file's directory.
 *
 * Invariant: the data directory that a file names does not depend on the working directory. Otherwise a start from
 * elsewhere would find no data, and would create an empty deployment.
 */
import { existsSync, readdirSync } from "node:fs";
import { isAbsolute, join, resolve } from "node:path";
import { splitCommaList } from "../input/host-port.js";
import { findUnexpandedPath } from "./unexpanded.js";

/** Settings that name a directory which a process creates if it is missing. */
const DIRECTORIES: ReadonlySet<string> = new Set(["data", "walDir"]);
/** Settings that name something that must exist. */
const INPUTS: ReadonlySet<string> = new Set([
  ...["tlsDir", "tlsCa", "tlsCert", "tlsKey", "tokenFile"],
  ...["natsCa", "natsCreds", "natsNkey", "planner"],
]);
/** Every data directory has one of these: that of `serve`, of one master or host, or of several hosts. */
const DATA_MARKERS = ["serve.json", "host.json", "instances"];

/** Returns the value of a setting in a file that lies in `folder`, with its paths resolved. */
export function resolveSettingPaths(key: string, value: unknown, folder: string): unknown {
  // The schema accepts only an absolute path for this setting.
  if (key === "backupDir") return isRelativeDirectory(value) ? resolve(folder, value) : value;
  if (resolve(folder) === resolve()) return value;
  if (key === "apps") {
    const apps: unknown = typeof value === "string" ? splitCommaList(value) : value;
    // A bare word may be the name of a built-in app.
    const locate = (app: unknown) => (typeof app === "string" && /[./]/.test(app) ? locateInput(app, folder) : app);
    return Array.isArray(apps) ? apps.map(locate) : value;
  }
  if (typeof value !== "string") return value;
  if (INPUTS.has(key)) return locateInput(value, folder);
  return DIRECTORIES.has(key) && isRelativeDirectory(value) ? join(folder, value) : value;
}

/** A path such as ~/data stays as it is, so that it is recognized as a mistake. */
function isRelativeDirectory(value: unknown): value is string {
  return (
    typeof value === "string" && value.trim() !== "" && !isAbsolute(value) && findUnexpandedPath(value) === undefined
  );
}

/** An input that is not beside the file may be in the working directory. A wrong guess fails, and creates nothing. */
function locateInput(path: string, folder: string): string {
  return !isAbsolute(path) && existsSync(join(folder, path)) ? join(folder, path) : path;
}

/**
 * Describes the mistake if the directory that the setting names has no data, although the path as `written` leads from
 * the working directory to data.
 */
export function findDataLeftBehind(key: string, written: unknown, resolved: unknown): string | undefined {
  if (!DIRECTORIES.has(key) || typeof written !== "string" || typeof resolved !== "string") return undefined;
  const hasData = (path: string): boolean =>
    visibleNamesIn(path).some((name) => key === "walDir" || DATA_MARKERS.includes(name));
  if (!hasData(written) || hasData(resolved)) return undefined;
  const what = `a path in the file is relative to the file, but ${resolve(resolved)} has no data and ${resolve(written)} has`;
  return `${what}: write the absolute path of the directory that you mean`;
}

function visibleNamesIn(path: string): string[] {
  try {
    return readdirSync(path).filter((name) => !name.startsWith(".") && name !== "lost+found");
  } catch {
    return [];
  }
}
