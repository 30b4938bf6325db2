/** Reads and writes the archives of a recording: one `<directory>.tar.gz` per directory, in test/compat/<release>. */
import { execFileSync } from "node:child_process";
import { createHash } from "node:crypto";
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { gunzipSync, gzipSync } from "node:zlib";
import { ROOT } from "../repo/scan.js";
import type { Recording } from "./recording.js";

const DESCRIPTION = "recording.json.gz";
const ENDING = ".tar.gz";

/** The folder in the source tree, not in dist. */
export function recordingFolder(release: string): string {
  return join(ROOT, "test", "compat", release);
}

/** The commits of all releases, oldest first: 0.1, 0.2 and so on. */
const RELEASES = [
  ...["7bd38e7", "d0943532", "ef507d80", "fceb3eff", "5b8cd093"],
  ...["75b19900", "5fc49092", "74d273cd", "99555bc6", "2698ab05", "0868bf46a"],
] as const;

/** The releases whose folder has this file or folder, oldest first. */
export function releasesWith(part: string): string[] {
  const found = RELEASES.filter((release) => existsSync(join(recordingFolder(release), part)));
  if (found.length === 0) throw new Error(`no release has recorded ${part}`);
  return found;
}

/** The releases that have recorded a whole deployment. */
export function recordings(): string[] {
  return releasesWith(DESCRIPTION);
}

/** The gate opens only this deployment, of 0.5: it has every kind of data, and is below the lowest feature level of peers. */
export const GATE_RECORDING = "5b8cd093";

/**
 * Writes `<release>/<part>/<name>.tar.gz` for each name, from a directory that `record` fills. Fails if the folder
 * exists, because a recording is never replaced.
 */
export async function recordPart<Name extends string>(
  { release, part, names }: { readonly release: string; readonly part: string; readonly names: readonly Name[] },
  record: (directory: string, name: Name) => Promise<void>,
): Promise<void> {
  const top = mkdtempSync(join(tmpdir(), "drumline-record-"));
  process.once("exit", () => rmSync(top, { recursive: true, force: true }));
  for (const name of names) {
    mkdirSync(join(top, name));
    await record(join(top, name), name);
  }
  const folder = join(recordingFolder(release), part);
  mkdirSync(folder);
  blankReserves(top);
  for (const name of names) packDirectory(top, { name, folder });
}

/** Unpacks the content of `<release>/<part>/<name>.tar.gz` into the directory `to`. */
export function unpackPart(release: string, path: `${string}/${string}`, to: string): void {
  execFileSync("tar", ["-xzf", join(recordingFolder(release), `${path}${ENDING}`), "-C", to, "--strip-components=1"]);
}

export function packDirectory(top: string, { name, folder }: { readonly name: string; readonly folder: string }): void {
  // `--sparse`, because log segments consist mostly of zeros.
  const bytes = execFileSync("tar", ["--sparse", "-cf", "-", "-C", top, name], { maxBuffer: 1 << 30 });
  writeFileSync(join(folder, `${name}${ENDING}`), gzipSync(bytes, { level: 9 }));
}

/** The file `reserve` of a data directory only holds space. Its random bytes would make each archive 4 MB larger. */
export function blankReserves(top: string): void {
  for (const name of readdirSync(top, { recursive: true, encoding: "utf8" })) {
    const path = join(top, name);
    if (name.endsWith("/reserve")) writeFileSync(path, Buffer.alloc(statSync(path).size));
  }
}

export function writeRecording(recording: Recording): void {
  writeFileSync(join(recordingFolder(recording.release), DESCRIPTION), gzipSync(JSON.stringify(recording)));
}

export function readRecording(release: string): Recording {
  const bytes = readFileSync(join(recordingFolder(release), DESCRIPTION));
  return JSON.parse(gunzipSync(bytes).toString("utf8"));
}

/** Unpacks all directories of a recording, or only the named ones. Throws if a byte differs from the recording. */
export function unpack(release: string, to: string, only?: readonly string[]): void {
  const folder = recordingFolder(release);
  const names = readdirSync(folder).filter((name) => name.endsWith(ENDING));
  for (const name of names.filter((one) => only === undefined || only.includes(one.slice(0, -ENDING.length)))) {
    execFileSync("tar", ["-xzf", join(folder, name), "-C", to]);
  }
  checkDigests(to, readRecording(release).files);
}

/** SHA-256 of every file in the directories below `top`. */
export function digestsOf(top: string): Record<string, string> {
  const names = readdirSync(top, { recursive: true, encoding: "utf8" }).sort();
  const files = names.filter((name) => name.includes("/") && statSync(join(top, name)).isFile());
  const digest = (name: string): string =>
    createHash("sha256")
      .update(readFileSync(join(top, name)))
      .digest("hex");
  return Object.fromEntries(files.map((name) => [name, digest(name)]));
}

/** Compares whole directories; ignores recorded ones that were not unpacked. */
export function checkDigests(top: string, recorded: Recording["files"]): void {
  const found = digestsOf(top);
  const here = new Set(readdirSync(top));
  const expected = Object.keys(recorded).filter((name) => here.has(name.slice(0, name.indexOf("/"))));
  for (const name of new Set([...expected, ...Object.keys(found)])) {
    if (found[name] !== recorded[name]) throw new Error(`${name} is not as it was recorded`);
  }
}
