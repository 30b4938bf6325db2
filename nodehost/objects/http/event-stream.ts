/**
 * Writes a watch as server-sent events.
 *
 * Invariant: at most one event waits here for a reader that does not read. The watch keeps only its newest answer.
 */
import { once } from "node:events";
import type { ServerResponse } from "node:http";
import { RETRY_SECONDS } from "./failure.js";

const HEADERS = {
  // Without the charset, Python's requests reads Latin-1.
  "content-type": "text/event-stream; charset=utf-8",
  // Compressing middleware and nginx would hold events back until a buffer is full.
  "cache-control": "no-store, no-transform",
  "x-accel-buffering": "no",
  "x-content-type-options": "nosniff",
};

/** Resolves when the reader has taken the event. `json` is one line. */
export async function sendAnswer(
  response: ServerResponse,
  { index, json }: { readonly index: number | string; readonly json: string },
  signal: AbortSignal,
): Promise<void> {
  if (!response.headersSent) response.writeHead(200, HEADERS);
  if (!response.write(`id: ${index}\ndata: ${json}\n\n`)) await once(response, "drain", { signal });
}

/** Tells a reader that it is accepted, although there is no event yet. */
export function sendHeaders(response: ServerResponse): void {
  if (!response.headersSent) response.writeHead(200, HEADERS).flushHeaders();
}

export function sendKeepalive(response: ServerResponse): void {
  if (response.headersSent && !response.writableNeedDrain) response.write(":\n\n");
}

/** Ends the stream. An EventSource then connects again, which it never does after another status than 200. */
export function sendFailure(response: ServerResponse, json: string): void {
  if (!response.headersSent) response.writeHead(200, HEADERS);
  if (response.writableNeedDrain) response.destroy();
  else response.end(`retry: ${RETRY_SECONDS * 1_000}\nevent: failure\ndata: ${json}\n\n`);
}
