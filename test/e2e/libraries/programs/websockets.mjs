/** Pages and the clients of other WebSocket libraries share one server, whichever of the two comes first. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import fastifyWebsocket from "@fastify/websocket";
import { createAdaptorServer } from "@hono/node-server";
import { createNodeWebSocket } from "@hono/node-ws";
import { open } from "drumline/server";
import fastify from "fastify";
import { Hono } from "hono";
import { Server } from "socket.io";
import { io } from "socket.io-client";
import { WebSocket, WebSocketServer } from "ws";
import { Counter, pageOf } from "./counter.mjs";
import { finish, listen } from "./kit.mjs";

async function greeting(port) {
  const socket = new WebSocket(`ws://127.0.0.1:${port}/own`);
  const [data] = await once(socket, "message");
  socket.close();
  return String(data);
}

function withWs(options) {
  const server = createServer();
  const add = () => new WebSocketServer({ server, ...options }).on("connection", (socket) => socket.send("own"));
  return { server, add, greeting };
}

/** `add` puts the library on the server, and `greeting` asks it through its own client. */
const stacks = {
  ws: () => withWs({}),
  "ws with a path": () => withWs({ path: "/own" }),
  "@fastify/websocket"() {
    const app = fastify();
    async function add() {
      await app.register(fastifyWebsocket);
      app.get("/own", { websocket: true }, (socket) => socket.send("own"));
      app.get("/*", () => "a page");
      await app.ready();
    }
    return { server: app.server, add, greeting };
  },
  "@hono/node-ws"() {
    const app = new Hono();
    const { injectWebSocket, upgradeWebSocket } = createNodeWebSocket({ app });
    app.get(
      "/own",
      upgradeWebSocket(() => ({ onOpen: (_, socket) => socket.send("own") })),
    );
    const server = createAdaptorServer({ fetch: app.fetch });
    return { server, add: () => injectWebSocket(server), greeting };
  },
  "socket.io"() {
    const server = createServer();
    return {
      server,
      // It destroys the upgrades of other paths that have no answer after this time.
      add: () => new Server(server, { destroyUpgradeTimeout: 1 }).on("connection", (socket) => socket.send("own")),
      async greeting(port) {
        const socket = io(`http://127.0.0.1:${port}`, { transports: ["websocket"] });
        const text = await new Promise((resolve) => socket.once("message", resolve));
        socket.close();
        return text;
      },
    };
  },
};

const drumline = await open({ objects: [Counter], data: "data", shards: 1, timeoutMs: 60_000 });
async function authenticate({ headers }) {
  // A login that takes longer than the other library waits.
  await new Promise((resolve) => setTimeout(resolve, 20));
  return headers.cookie;
}

for (const [name, make] of Object.entries(stacks)) {
  for (const order of ["before", "after"]) {
    const what = `${name} ${order} attach`;
    const { server, add, greeting } = make();
    if (order === "before") await add();
    const pages = drumline.attach(server, { path: "/objects", types: [Counter], authenticate });
    if (order === "after") await add();
    const port = await listen(server);
    const [visitor, user] = [pageOf(port, ""), pageOf(port, "ann")];
    await assert.rejects(visitor.object("counter", what).add(), { code: "DL_ERR_NOT_LOGGED_IN" }, what);
    assert.deepEqual([await user.object("counter", what).add(), await greeting(port)], [1, "own"], what);
    for (const open of [visitor, user, pages]) await open.close();
  }
}
await finish(drumline);
