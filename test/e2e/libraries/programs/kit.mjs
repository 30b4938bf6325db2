/** What the programs share. Each runs in an empty directory. */
import { once } from "node:events";
import { createServer } from "node:http";
import { text } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";

const HANG_MS = 60_000;

const hanging = setTimeout(() => {
  process.stderr.write("the program hangs\n");
  process.exit(2);
}, HANG_MS).unref();

/** Call it after a long synchronous step, whose time should not count. */
export function restartTimeLimit() {
  hanging.refresh();
}

/** Resolves to the first value of `read` that is truthy. */
export async function eventually(read) {
  for (;;) {
    const value = await read();
    if (value) return value;
    await sleep(20);
  }
}

/** Resolves to the port. */
export async function listen(server) {
  await once(server.listen(0, "127.0.0.1"), "listening");
  return server.address().port;
}

/** Starts an HTTP server whose handler gets the whole body, and resolves to its port. */
export function mockProvider(handle) {
  return listen(createServer(async (request, response) => handle(request, await text(request), response)));
}

export function json(response, status, body, headers = {}) {
  response.writeHead(status, { "content-type": "application/json", ...headers }).end(JSON.stringify(body));
}

/** Collects what the process writes to stderr from now on, and lets it through. */
export function printed() {
  const output = { text: "" };
  const write = process.stderr.write.bind(process.stderr);
  process.stderr.write = (chunk, ...rest) => {
    output.text += chunk;
    return write(chunk, ...rest);
  };
  return output;
}

/** The mock servers and pools would keep the process alive. */
export async function finish(drumline) {
  await drumline.close();
  process.stdout.write("passed\n", () => process.exit(0));
}
