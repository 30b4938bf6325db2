/** The web server of the chat. It serves the pages and logs users in; everything else goes through `attach`. */
import { randomUUID, scryptSync } from "node:crypto";
import { createServer, type IncomingMessage, type Server, type ServerResponse } from "node:http";
import { text } from "node:stream/consumers";
import type { ObjectClient } from "drumline/objects";
import { Room, Session, User } from "./objects.js";
import { loginPage, ROOM_PAGE } from "./page.js";

export function chatServer(drumline: ObjectClient): Server {
  const authenticate = async ({ headers }: IncomingMessage): Promise<string | undefined> => {
    const [, id] = /\bsession=([\w-]{36})/.exec(headers.cookie ?? "") ?? [];
    return (id && (await drumline.object(Session, id).user())) || undefined;
  };
  const answer = async (request: IncomingMessage, response: ServerResponse): Promise<unknown> => {
    response.setHeader("content-type", "text/html; charset=utf-8");
    if (request.method !== "POST") return response.end((await authenticate(request)) ? ROOM_PAGE : loginPage());
    if (!(Number(request.headers["content-length"]) < 1_000)) return response.writeHead(413).end();
    const { user = "", password = "" } = Object.fromEntries(new URLSearchParams(await text(request)));
    const hash = scryptSync(password, `chat ${user}`, 32).toString("hex");
    const isKnown = /^\P{C}{1,40}$/u.test(user) && (await drumline.object(User, user).logIn(hash));
    if (!isKnown) return response.writeHead(403).end(loginPage("Wrong name or password."));
    const id = randomUUID();
    await drumline.object(Session, id).begin(user);
    // The query names the room that the visitor has asked for.
    const location = `/${new URL(request.url ?? "", "http://localhost").search}`;
    return response.writeHead(303, { location, "set-cookie": `session=${id}; HttpOnly; SameSite=Strict` }).end();
  };
  const server = createServer((request, response) => {
    answer(request, response).catch(() => response.writeHead(503).end("The chat is not available. Try again."));
  });
  drumline.attach(server, { path: "/objects", types: [Room], authenticate });
  return server;
}
