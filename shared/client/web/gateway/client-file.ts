/** Serves `drumline/browser` to web pages that use no bundler. The build has bundled that module into one file. */
import { createHash } from "node:crypto";
import { readFile } from "node:fs/promises";
import type { IncomingMessage, ServerResponse } from "node:http";
import { gzipSync } from "node:zlib";

/** The browser client's bundled script, plain and compressed. */
export interface BrowserClientScript {
  readonly script: Buffer;
  readonly compressed: Buffer;
  readonly etag: string;
}

/**
 * Reads and compresses the script. This cannot be done when the module loads, because a bundler that writes CommonJS
 * allows no top-level `await`.
 */
export async function readClientFile(): Promise<BrowserClientScript> {
  const script = await readFile(new URL("../../../../browser.min.mjs", import.meta.url));
  const etag = `W/"${createHash("sha256").update(script).digest("base64url")}"`;
  return { script, compressed: gzipSync(script, { level: 9 }), etag };
}

export function sendClientScript(
  { script, compressed, etag }: BrowserClientScript,
  { headers }: IncomingMessage,
  response: ServerResponse,
): void {
  const isCompressed = /\bgzip\b(?!;\s*q=0(?!\.\d*[1-9]))/.test(headers["accept-encoding"] ?? "");
  const body = isCompressed ? compressed : script;
  // A browser revalidates its cached copy each time. The file is public, so every origin may load it.
  const caching = { etag, "cache-control": "no-cache", vary: "accept-encoding", "access-control-allow-origin": "*" };
  if (headers["if-none-match"] === etag) {
    response.writeHead(304, caching).end();
    return;
  }
  const content = { "content-type": "text/javascript; charset=utf-8", "content-length": body.length };
  response.writeHead(200, { ...caching, ...content, ...(isCompressed && { "content-encoding": "gzip" }) }).end(body);
}
