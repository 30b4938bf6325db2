/** The order in which masters are tried, and the errors when none answers. */
import assert from "node:assert/strict";
import { createServer, type Socket } from "node:net";
import { type TestContext, test } from "node:test";
import { Server, ServerCredentials } from "@grpc/grpc-js";
import { HANG_MS } from "../../../test/kit/wait.js";
import { Access } from "../../access/index.js";
import { OpError } from "../../errors.js";
import { createGrpcHandlers, type GrpcHandlers, MASTER_SERVICE } from "../../wire/index.js";
import { MasterCallSender } from "./index.js";

const { status } = MASTER_SERVICE;
const SERVICE = { status };

/** A master that gives the same answer to every call. */
async function master(t: TestContext, answer: () => never | object): Promise<string> {
  const server = new Server();
  const handlers: GrpcHandlers<typeof SERVICE> = { status: async () => answer() };
  server.addService(
    SERVICE,
    createGrpcHandlers(SERVICE, handlers, () => {}),
  );
  const port = await new Promise<number>((resolve, reject) => {
    server.bindAsync("127.0.0.1:0", ServerCredentials.createInsecure(), (error, bound) => {
      if (error === null) resolve(bound);
      else reject(error);
    });
  });
  t.after(() => server.forceShutdown());
  return `127.0.0.1:${port}`;
}

const denies = (): never => {
  throw new OpError("DL_ERR_PERMISSION_DENIED", "neither a valid certificate with a role nor a known token");
};

test("a master that refuses the caller is skipped; if no other replies, its refusal is the error", async (t) => {
  const strict = await master(t, denies);
  const good = await master(t, () => ({ deploymentId: 7 }));
  const ask = async (...addresses: string[]): Promise<unknown> => {
    const calls = new MasterCallSender(addresses, new Access({}));
    t.after(() => calls.close());
    return await calls.call(status, {}, { timeoutMs: 5000 });
  };
  assert.deepEqual(await ask(strict, good), await ask(good));
  await assert.rejects(ask(strict, "127.0.0.1:1"), { code: "DL_ERR_PERMISSION_DENIED", message: /known token/ });
});

test("a master that accepts connections and does not reply is skipped, even if it is the first", async (t) => {
  const sockets = new Set<Socket>();
  const silent = createServer((socket) => void sockets.add(socket.on("error", () => {})));
  await new Promise<void>((resolve) => silent.listen(0, "127.0.0.1", resolve));
  t.after(() => {
    for (const socket of sockets) socket.destroy();
    silent.close();
  });
  const bound = silent.address();
  assert.ok(bound !== null && typeof bound === "object");
  const good = await master(t, () => ({ deploymentId: 7 }));
  const calls = new MasterCallSender([`127.0.0.1:${bound.port}`, good], new Access({}));
  t.after(() => calls.close());
  assert.equal((await calls.call(status, {}, { timeoutMs: HANG_MS })).deploymentId, 7);
  assert.equal(sockets.size > 0, true);
});
