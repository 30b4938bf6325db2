/** Tests which ports count as having no master. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { type AddressInfo, createServer, type Socket } from "node:net";
import { test } from "node:test";
import { isNobodyListening } from "./vacant.js";

async function isVacantWith(onConnection: (socket: Socket) => void): Promise<boolean> {
  const server = createServer((socket) => onConnection(socket.on("error", () => {}).resume()));
  await once(server.listen(0, "127.0.0.1"), "listening");
  return await isNobodyListening(`127.0.0.1:${(server.address() as AddressInfo).port}`).finally(() => server.close());
}

test("a port whose server speaks, or is too busy to speak, is not vacant", async () => {
  assert.equal(await isVacantWith((socket) => socket.write("hello")), false);
  assert.equal(await isVacantWith(() => {}), false);
});
