/** An S3 server of rclone on loopback, with the remote and the bucket that docs/operate/backups.md names. */
import { spawn, spawnSync } from "node:child_process";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { tempDir } from "./temp.js";
import { OpenCommand } from "./terminal.js";
import { eventually } from "./wait.js";

export interface Bucket {
  /** The server keeps each object as a file in this directory. */
  readonly directory: string;
  /** Path of rclone.conf. */
  readonly config: string;
}

/** Value for the `skip` option of a test: false, or the reason. */
export function skipWithoutRclone(): string | false {
  const { stdout } = spawnSync("rclone", ["serve", "--help"], { encoding: "utf8" });
  return /^ +s3 /m.test(stdout ?? "") ? false : "needs rclone 1.65 or newer";
}

/** `prefix` runs the server in a network namespace. The server ends with the test. */
export async function startBucket(t: TestContext, prefix: readonly string[] = []): Promise<Bucket> {
  const root = await tempDir();
  const [directory, config] = [join(root, "s3", "shop-backups"), join(root, "rclone.conf")];
  mkdirSync(directory, { recursive: true });
  // With its directory cache disabled, the server sees the changes that a test makes to the files.
  const flags = ["--addr", "127.0.0.1:0", "--auth-key", "key,secret", "--dir-cache-time", "0"];
  const [name = "", ...args] = [...prefix, "rclone", "serve", "s3", ...flags, join(root, "s3")];
  const env = { PATH: process.env["PATH"], HOME: root };
  const server = new OpenCommand(spawn(name, args, { env, stdio: ["ignore", "pipe", "pipe"] }));
  t.after(() => server.signal("SIGKILL"));
  const endpoint = await eventually(
    "the S3 server listens",
    () => /http:\/\/127\.0\.0\.1:\d+/.exec(server.output)?.[0],
  );
  const remote = { type: "s3", provider: "Other", endpoint, access_key_id: "key", secret_access_key: "secret" };
  writeFileSync(config, ["[offsite]", ...Object.entries(remote).map((pair) => pair.join(" = ")), ""].join("\n"));
  return { directory, config };
}
