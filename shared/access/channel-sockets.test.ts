import { once } from "node:events";
import { type AddressInfo, createServer, type Socket } from "node:net";
import { test } from "node:test";
import { Client, credentials } from "@grpc/grpc-js";
import { HANG_MS } from "../../test/kit/wait.js";
import { CHANNEL_OPTIONS } from "../wire/index.js";
import { ChannelSockets } from "./channel-sockets.js";

test("the socket to a host that never answers can be ended", { timeout: HANG_MS }, async (t) => {
  const server = createServer().listen(0, "127.0.0.1");
  t.after(() => server.close());
  await once(server, "listening");
  const address = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  const client = new Client(address, credentials.createInsecure(), CHANNEL_OPTIONS);
  t.after(() => client.close());
  const sockets = new ChannelSockets(client);
  client.getChannel().getConnectivityState(true);
  const [socket] = (await once(server, "connection")) as [Socket];
  t.after(() => socket.destroy());
  const closed = new Promise((resolve) => socket.on("error", () => {}).once("close", resolve));
  await once(socket, "data");
  sockets.destroy();
  await closed;
});
