/** Serves `drumline/browser` as one file, which the build has bundled, to pages without a bundler. */
import { createHash } from "node:crypto";
import { readFile } from "node:fs/promises";
import type { IncomingMessage, ServerResponse } from "node:http";
import { gzipSync } from "node:zlib";

const script = await readFile(new URL("../../browser.min.mjs", import.meta.url));
const compressed = gzipSync(script, { level: 9 });
const etag = `W/"${createHash("sha256").update(script).digest("base64url")}"`;

export function sendClient({ headers }: IncomingMessage, response: ServerResponse): void {
  const isCompressed = /\bgzip\b(?!;\s*q=0(?!\.\d*[1-9]))/.test(headers["accept-encoding"] ?? "");
  const body = isCompressed ? compressed : script;
  // A browser asks each time whether its copy is the present one. The file is public, so every origin may load it.
  const caching = { etag, "cache-control": "no-cache", vary: "accept-encoding", "access-control-allow-origin": "*" };
  if (headers["if-none-match"] === etag) {
    response.writeHead(304, caching).end();
    return;
  }
  const content = { "content-type": "text/javascript; charset=utf-8", "content-length": body.length };
  response.writeHead(200, { ...caching, ...content, ...(isCompressed && { "content-encoding": "gzip" }) }).end(body);
}
