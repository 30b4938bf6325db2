/**
 * Released builds, for tests that run them together with the present build. `test/compat/<release>/package.tgz`
 * is the output of `npm pack` at that commit, without source maps and type declarations. It is unpacked once below
 * .build/, where Node finds the installed packages of the checkout.
 */
import { execFile } from "node:child_process";
import { createHash } from "node:crypto";
import { existsSync, mkdirSync, mkdtempSync, readFileSync, renameSync, rmSync } from "node:fs";
import { createRequire } from "node:module";
import { dirname, join } from "node:path";
import { pathToFileURL } from "node:url";
import { promisify } from "node:util";
import { exportUrl } from "./build.js";

const ROOT = dirname(createRequire(import.meta.url).resolve("drumline/package.json"));

/** The release before. */
export const PREVIOUS = "2698ab05";

/** The releases whose servers work together with those of the present build (`PEER_FEATURE_LEVEL_MIN`). */
export const PEERS = [
  { release: "fceb3eff", version: "0.4.0", featureLevel: 4 },
  { release: "5b8cd093", version: "0.5.0", featureLevel: 5 },
  { release: "75b19900", version: "0.6.0", featureLevel: 5 },
  { release: "5fc49092", version: "0.7.0", featureLevel: 7 },
  { release: "74d273cd", version: "0.8.0", featureLevel: 8 },
  { release: "99555bc6", version: "0.9.0", featureLevel: 9 },
  { release: PREVIOUS, version: "0.10.0", featureLevel: 10 },
] as const;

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
  /** From 0.2 on. */
  objects(): Promise<typeof import("../../nodehost/objects.js")>;
  /** From 0.3 on, as is the next one. */
  server(): Promise<typeof import("../../deploy/server/index.js")>;
  browser(): Promise<typeof import("../../shared/web/browser/index.js")>;
  /** Its masters and their gRPC API. */
  masters(): Promise<typeof import("../../master/loop/index.js")>;
  admin(): Promise<typeof import("../../master/api/index.js")>;
}

/** Default: the oldest release. */
export async function oldBuild(release = "7bd38e7"): Promise<OldBuild> {
  const folder = await unpacked(release);
  const dist = join(folder, "dist");
  const load = (name: string) => import(exportUrl(folder, name));
  // The command has moved with 0.3.
  const mains = ["deploy", "master"].map((top) => join(dist, top, "cli", "main.js"));
  return {
    home: folder,
    drumline: join(folder, "deploy", "drumline.cjs"),
    main: mains.find((path) => existsSync(path)) ?? "",
    library: () => load("drumline"),
    client: () => load("drumline/client"),
    objects: () => load("drumline/objects"),
    server: () => load("drumline/server"),
    browser: () => load("drumline/browser"),
    masters: () => import(pathToFileURL(join(dist, "master", "loop", "index.js")).href),
    admin: () => import(pathToFileURL(join(dist, "master", "api", "index.js")).href),
  };
}

/** Test files run in parallel, so the folder must appear complete, by a single rename. */
async function unpacked(release: string): Promise<string> {
  const tarball = join(ROOT, "test", "compat", release, "package.tgz");
  const hash = createHash("sha256").update(readFileSync(tarball)).digest("hex").slice(0, 12);
  const parent = join(ROOT, ".build", "compat");
  const folder = join(parent, `${release}-${hash}`);
  if (existsSync(folder)) return folder;
  mkdirSync(parent, { recursive: true });
  const fresh = mkdtempSync(join(parent, "unpacking-"));
  try {
    await promisify(execFile)("tar", ["-xzf", tarball, "-C", fresh, "--strip-components=1"]);
    renameSync(fresh, folder);
  } catch (error) {
    rmSync(fresh, { recursive: true, force: true });
    if (!existsSync(folder)) throw error;
  }
  return folder;
}
