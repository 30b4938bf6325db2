/** The web server of the chat. It serves the page and logs users in; everything else goes through `attach`. */
import { randomUUID, scryptSync } from "node:crypto";
import { createServer, type IncomingMessage, type Server, type ServerResponse } from "node:http";
import { text } from "node:stream/consumers";
import type { ObjectClient } from "drumline/objects";
import { Room, Session, User } from "./objects.js";
import { PAGE } from "./page.js";

export function chatServer(drumline: ObjectClient): Server {
  const logIn = async (request: IncomingMessage, response: ServerResponse): Promise<unknown> => {
    if (!(Number(request.headers["content-length"]) < 1_000)) return response.writeHead(413).end();
    const { user = "", password = "" } = Object.fromEntries(new URLSearchParams(await text(request)));
    const hash = scryptSync(password, `chat ${user}`, 32).toString("hex");
    const isKnown = /^\P{C}{1,40}$/u.test(user) && (await drumline.object(User, user).logIn(hash));
    if (!isKnown) return response.writeHead(403).end("Wrong name or password");
    const id = randomUUID();
    await drumline.object(Session, id).begin(user);
    return response.writeHead(303, { location: "/", "set-cookie": `session=${id}; HttpOnly; SameSite=Strict` }).end();
  };
  const server = createServer((request, response) => {
    if (request.method === "POST") logIn(request, response).catch(() => response.writeHead(503).end());
    else response.setHeader("content-type", "text/html; charset=utf-8").end(PAGE);
  });
  const authenticate = ({ headers }: IncomingMessage) =>
    drumline.object(Session, /\bsession=([\w-]{36})/.exec(headers.cookie ?? "")?.[1] ?? "").user();
  drumline.attach(server, { path: "/objects", types: [Room], authenticate });
  return server;
}
