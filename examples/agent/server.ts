/**
 * The web server of the agent. Its page sends questions and follows the conversation, which is named after the user.
 */
import { createServer, type Server } from "node:http";
import type { ObjectClient } from "drumline/objects";
import { Conversation } from "./objects.js";
import { PAGE } from "./page.js";

export function agentServer(drumline: ObjectClient): Server {
  const server = createServer((_, response) =>
    response.setHeader("content-type", "text/html; charset=utf-8").end(PAGE),
  );
  // Everybody is "guest" here. A real server looks at the cookie of its login.
  drumline.attach(server, { path: "/objects", types: [Conversation], authenticate: () => "guest" });
  return server;
}
