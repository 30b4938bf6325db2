/**
 * Builds the other systems from their folders in test/bench/peers with the Go toolchain. A system that cannot be built
 * is skipped with a reason.
 */
import { spawnSync } from "node:child_process";
import { existsSync, mkdirSync } from "node:fs";
import * as path from "node:path";
import { ROOT } from "./programs.js";
import type { Program } from "./system-run.js";

const GO_LEAST = [1, 27] as const;
const GO_PLACES = ["go", "/usr/local/go/bin/go"];
const BUILD_LIMIT_MS = 9 * 60_000;

interface Peer {
  /** The name used in goals and rows. */
  readonly name: string;
  readonly folder: string;
  readonly env?: Readonly<Record<string, string>>;
}

function dragonboat(store: string, shards: number): Peer {
  const env = { BENCH_STORE: store, BENCH_SHARDS: String(shards) };
  return { name: `dragonboat-${store}-${shards}`, folder: "dragonboat", env };
}

const DRAGONBOATS = ["pebble", "tan"].flatMap((store) => [1, 2, 16].map((shards) => dragonboat(store, shards)));
export const DRAGONBOAT = DRAGONBOATS.map(({ name }) => name);
/** The setup for the rows that compare memory. */
export const SMALL_DRAGONBOAT = dragonboat("tiny", 1);

const PEERS: readonly Peer[] = [
  ...DRAGONBOATS,
  SMALL_DRAGONBOAT,
  { name: "etcd", folder: "etcd" },
  { name: "hashicorp-bolt", folder: "hashicorp", env: { BENCH_STORE: "bolt" } },
  { name: "hashicorp-wal", folder: "hashicorp", env: { BENCH_STORE: "wal" } },
];

export interface FoundPeers {
  readonly programs: readonly Program[];
  /** One line for each skipped system. */
  readonly skipped: readonly string[];
}

/** Builds the systems that `only` accepts, because some row needs them. */
export function buildPeers(only: (name: string) => boolean, note: (text: string) => void): FoundPeers {
  const wanted = PEERS.filter(({ name }) => only(name));
  const go = findGo();
  if (go.path === undefined) return { programs: [], skipped: wanted.map(({ name }) => `${name}: ${go.why}`) };
  const programs: Program[] = [];
  const skipped: string[] = [];
  const built = new Map<string, string>();
  for (const { name, folder, env } of wanted) {
    const known = built.get(folder);
    if (known === undefined) note(`building ${folder}`);
    const why = known ?? build(go.path, folder);
    built.set(folder, why);
    if (why === "") programs.push({ name, command: binary(folder), args: [], ...(env === undefined ? {} : { env }) });
    else skipped.push(`${name}: ${why}`);
  }
  return { programs, skipped };
}

/** Builds the program in a folder of `peers`, and returns its path. Throws if that is impossible. */
export function buildGoProgram(folder: string): string {
  const go = findGo();
  const why = go.path === undefined ? go.why : build(go.path, folder);
  if (why !== "") throw new Error(`${folder}: ${why}`);
  return binary(folder);
}

type FoundGo = { readonly path: string } | { readonly path: undefined; readonly why: string };

function findGo(): FoundGo {
  for (const place of GO_PLACES) {
    const { stdout, status } = spawnSync(place, ["env", "GOVERSION"], { encoding: "utf8" });
    if (status !== 0) continue;
    const version = goVersion(stdout);
    if (version !== undefined && newEnough(version)) return { path: place };
    return { path: undefined, why: `${place} is ${stdout.trim()}, at least go${GO_LEAST.join(".")} is needed` };
  }
  return { path: undefined, why: "there is no Go here to build it with" };
}

/** Parses a version such as "go1.27.5". */
export function goVersion(text: string): readonly [number, number] | undefined {
  const found = /^go(\d+)\.(\d+)/.exec(text.trim());
  return found === null ? undefined : [Number(found[1]), Number(found[2])];
}

export function newEnough([major, minor]: readonly [number, number]): boolean {
  return major > GO_LEAST[0] || (major === GO_LEAST[0] && minor >= GO_LEAST[1]);
}

function binary(folder: string): string {
  return path.join(ROOT, ".build", "bench", folder.replace("/", "-"));
}

/** Returns "" if the build succeeded, otherwise the reason. */
function build(go: string, folder: string): string {
  const cwd = path.join(ROOT, "test", "bench", "peers", folder);
  if (!existsSync(cwd)) return "its sources are not here";
  mkdirSync(path.dirname(binary(folder)), { recursive: true });
  const args = ["build", "-o", binary(folder), "."];
  const { status, stderr, error } = spawnSync(go, args, { cwd, encoding: "utf8", timeout: BUILD_LIMIT_MS });
  if (status === 0) return "";
  const lines = (stderr ?? "").trim().split("\n");
  return `go build failed: ${error?.message ?? lines.at(-1) ?? "no reason given"}`;
}
