import assert from "node:assert/strict";
import { once } from "node:events";
import { type AddressInfo, createServer, type Socket } from "node:net";
import { type TestContext, test } from "node:test";
import { TestCa } from "../../test/kit/certificates.js";
import { HANG_MS } from "../../test/kit/wait.js";
import { MasterClient } from "../client/index.js";
import { askHost } from "../client/port.js";
import { Access } from "./client.js";
import { GrpcClient } from "./grpc-client.js";

/** A port that accepts connections and answers nothing, like that of a frozen process. */
async function frozenServer(t: TestContext) {
  const server = createServer().listen(0, "127.0.0.1");
  t.after(() => server.close());
  await once(server, "listening");
  const greeted = once(server, "connection").then(async ([socket]: Socket[]) => {
    assert.ok(socket !== undefined);
    t.after(() => socket.destroy());
    const closed = new Promise((resolve) => socket.on("error", () => {}).once("close", resolve));
    await once(socket, "data");
    return { closed };
  });
  return { address: `127.0.0.1:${(server.address() as AddressInfo).port}`, greeted };
}

function certificateOf(t: TestContext) {
  const ca = new TestCa();
  t.after(() => ca.remove());
  return ca.issue("operator");
}

test("closing ends the socket to a host that never answers", { timeout: HANG_MS }, async (t) => {
  const { address, greeted } = await frozenServer(t);
  const client = new GrpcClient(address, new Access({}));
  client.getChannel().getConnectivityState(true);
  const { closed } = await greeted;
  client.close();
  await closed;
});

test("a client of masters leaves no socket in a TLS handshake", { timeout: HANG_MS }, async (t) => {
  const { address, greeted } = await frozenServer(t);
  const admin = new MasterClient(address, { tls: certificateOf(t) });
  const asked = assert.rejects(admin.status());
  const { closed } = await greeted;
  admin.close();
  await Promise.all([closed, asked]);
});

test("a question to a silent host leaves no socket in a TLS handshake", { timeout: HANG_MS }, async (t) => {
  const { address, greeted } = await frozenServer(t);
  const abort = new AbortController();
  const asked = assert.rejects(
    askHost(new Access({ tls: certificateOf(t) }), { apiAddress: address, signal: abort.signal }),
  );
  const { closed } = await greeted;
  abort.abort();
  await Promise.all([closed, asked]);
});
