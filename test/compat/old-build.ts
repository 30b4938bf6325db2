/**
 * The previous release, for tests that run it together with the present build. `test/compat/<release>/package.tgz`
 * is the output of `npm pack` at that commit, without source maps and type declarations. It is unpacked once below
 * .build/, where Node finds the installed packages of the checkout.
 */
import { execFile } from "node:child_process";
import { createHash } from "node:crypto";
import { existsSync, mkdirSync, mkdtempSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { dirname, join } from "node:path";
import { promisify } from "node:util";
import { exportUrl } from "./build.js";

const ROOT = dirname(createRequire(import.meta.url).resolve("drumline/package.json"));

/** The only release whose servers work together with those of the present build (`PEER_FEATURE_LEVEL_MIN`). */
export const PREVIOUS = "0868bf46a";
export const PREVIOUS_VERSION = "0.11.0";
export const PREVIOUS_LEVEL = 11;

export interface OldBuild {
  /** The folder of its package. */
  readonly home: string;
  /** The `drumline` command as users run it. */
  readonly drumline: string;
  /** The same program without the wrapper script, for `DrumlineProcess` and `LocalCluster`. */
  readonly main: string;
  /** The exports of its package, with the types of the present source. */
  library(): Promise<typeof import("../../nodehost/index.js")>;
  client(): Promise<typeof import("../../shared/client/index.js")>;
  objects(): Promise<typeof import("../../nodehost/objects.js")>;
  server(): Promise<typeof import("../../deploy/server/index.js")>;
  browser(): Promise<typeof import("../../shared/client/web/browser/index.js")>;
}

export async function oldBuild(release = PREVIOUS): Promise<OldBuild> {
  return buildIn(await unpacked(release));
}

/** A stand-in for the releases that are too old: the previous release, made to report version 0.10 and feature level 10. */
export async function outdatedBuild(): Promise<OldBuild> {
  const edits: readonly Edit[] = [
    ["dist/shared/version.js", /VERSION = .*/, 'VERSION = "0.10.0";'],
    ["dist/shared/types/features.js", /FEATURE_LEVEL_MAX = .*/, "FEATURE_LEVEL_MAX = 10;"],
  ];
  return buildIn(await unpacked(PREVIOUS, edits));
}

type Edit = readonly [path: string, from: RegExp, to: string];

function buildIn(folder: string): OldBuild {
  const load = (name: string) => import(exportUrl(folder, name));
  return {
    home: folder,
    drumline: join(folder, "deploy", "drumline.cjs"),
    main: join(folder, "dist", "deploy", "cli", "main.js"),
    library: () => load("drumline"),
    client: () => load("drumline/client"),
    objects: () => load("drumline/objects"),
    server: () => load("drumline/server"),
    browser: () => load("drumline/browser"),
  };
}

/** Test files run in parallel, so the folder must appear complete, by a single rename. */
async function unpacked(release: string, edits: readonly Edit[] = []): Promise<string> {
  const tarball = join(ROOT, "test", "compat", release, "package.tgz");
  const hash = createHash("sha256").update(readFileSync(tarball)).update(edits.join()).digest("hex").slice(0, 12);
  const parent = join(ROOT, ".build", "compat");
  const folder = join(parent, `${release}-${hash}`);
  if (existsSync(folder)) return folder;
  mkdirSync(parent, { recursive: true });
  const fresh = mkdtempSync(join(parent, "unpacking-"));
  try {
    await promisify(execFile)("tar", ["-xzf", tarball, "-C", fresh, "--strip-components=1"]);
    for (const [path, from, to] of edits) {
      writeFileSync(join(fresh, path), readFileSync(join(fresh, path), "utf8").replace(from, to));
    }
    renameSync(fresh, folder);
  } catch (error) {
    rmSync(fresh, { recursive: true, force: true });
    if (!existsSync(folder)) throw error;
  }
  return folder;
}
