/** The Env of a real process. Its timers do not keep the process alive; sockets and files do. */
import { createRequire } from "node:module";
import type { crc32 } from "@node-rs/crc32";
import { TABLE_CRC_BYTES_MAX, crc32 as tableCrc32 } from "../codec/crc32.js";
import { type Env, type Logger, type Metrics, noMetrics, silentLogger } from "./env.js";
import { realHeap } from "./heap.js";
import { createPureJsEnv } from "./plain-env.js";

export { sleep } from "./plain-env.js";

/**
 * Creates the `Env` for a real Node process, as opposed to a simulation. By default it discards log lines and metrics.
 */
export function createRealEnv(options: { readonly logger?: Logger; readonly metrics?: Metrics } = {}): Env {
  return {
    ...createPureJsEnv(),
    logger: options.logger ?? silentLogger,
    metrics: options.metrics ?? noMetrics,
    crc32: nativeCrc32(),
    rssBytes: () => process.memoryUsage.rss(),
    cpuMs: () => {
      const { user, system } = process.cpuUsage();
      return (user + system) / 1_000;
    },
    heap: realHeap,
  };
}

/**
 * Returns a CRC-32 function that uses a native package for long inputs. The package is twice as fast as zlib, and is
 * loaded on first use.
 */
function nativeCrc32(): Env["crc32"] {
  const load = (): typeof crc32 => createRequire(import.meta.url)("@node-rs/crc32").crc32;
  let native: typeof crc32 | undefined;
  return (bytes, seed = 0) => {
    if (bytes.length <= TABLE_CRC_BYTES_MAX) return tableCrc32(bytes, seed);
    native ??= load();
    return native(bytes, seed);
  };
}
