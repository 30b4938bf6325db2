/** The probe against a port that listens, and one that does not. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import { test } from "node:test";
import { HANG_MS } from "../../test/kit/wait.js";
import { canConnectOverTcp } from "./accepts-connection.js";

test("a server that never answers accepts a connection, and a port without a server does not", async (t) => {
  const server = createServer((socket) => socket.resume()).listen(0, "127.0.0.1");
  t.after(() => server.close());
  await once(server, "listening");
  const { port } = server.address() as AddressInfo;
  assert.equal(await canConnectOverTcp({ host: "127.0.0.1", port }, HANG_MS), true);
  await once(server.close(), "close");
  // The probe alone does not keep a process alive.
  const alive = setTimeout(() => {}, HANG_MS);
  t.after(() => clearTimeout(alive));
  assert.equal(await canConnectOverTcp({ host: "127.0.0.1", port }, HANG_MS), false);
});
