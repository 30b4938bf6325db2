/**
 * Logs of object shards that earlier releases have written. old-logs.json has them as release 0.10
 * wrote them in `ObjectShards`, with the object types of the tests that replay them. Release 0.11 has written those of
 * level 11. A recording never changes.
 */
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { dirname, join } from "node:path";
import { brotliDecompressSync } from "node:zlib";

/** The entries of one shard in hexadecimal, and the hash of the state that they gave in that release. */
interface OldLog {
  readonly entries: readonly string[];
  readonly hash: string;
}

/** Returns the logs of the shards 1, 2 and so on. */
export function oldLogsOf(name: string): readonly OldLog[] {
  const root = dirname(createRequire(import.meta.url).resolve("drumline/package.json"));
  const recordings = JSON.parse(readFileSync(join(root, "test/kit/old-logs.json"), "utf8"));
  return JSON.parse(brotliDecompressSync(Buffer.from(recordings[name], "base64")).toString());
}
