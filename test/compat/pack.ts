/** Reads and writes the archives of a recording: one `<directory>.tar.gz` per directory, in test/compat/<release>. */
import { execFileSync } from "node:child_process";
import { createHash } from "node:crypto";
import { existsSync, readdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { gunzipSync, gzipSync } from "node:zlib";
import { ROOT } from "../repo/scan.js";
import { PEERS } from "./old-build.js";
import type { Recording } from "./recording.js";

const DESCRIPTION = "recording.json.gz";
const ENDING = ".tar.gz";

/** The folder in the source tree, not in dist. */
export function recordingFolder(release: string): string {
  return join(ROOT, "test", "compat", release);
}

/** Names of all recorded releases. */
export function releases(): string[] {
  const folder = join(ROOT, "test", "compat");
  return readdirSync(folder).filter((name) => existsSync(join(folder, name, "package.tgz")));
}

/** Names of the releases that have recorded data. A release that adds no stored form has none. */
export function recordings(): string[] {
  return releases().filter((release) => existsSync(join(recordingFolder(release), DESCRIPTION)));
}

/** The last release that has recorded data. The gate opens only this recording, and the full run all. */
export function newestRecording(): string {
  const recorded = recordings();
  const newest = PEERS.findLast(({ release }) => recorded.includes(release));
  if (newest === undefined) throw new Error("no release of the upgrade window has a recording");
  return newest.release;
}

export function packDirectory(top: string, { name, folder }: { readonly name: string; readonly folder: string }): void {
  // `--sparse`, because log segments consist mostly of zeros.
  const bytes = execFileSync("tar", ["--sparse", "-cf", "-", "-C", top, name], { maxBuffer: 1 << 30 });
  writeFileSync(join(folder, `${name}${ENDING}`), gzipSync(bytes, { level: 9 }));
}

/** The file `reserve` of a data directory only holds space. Its random bytes would make each archive 4 MB larger. */
export function blankReserves(top: string): void {
  for (const name of readdirSync(top)) {
    const path = join(top, name, "reserve");
    if (existsSync(path)) writeFileSync(path, Buffer.alloc(statSync(path).size));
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
