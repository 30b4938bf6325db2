/** The web server of the shop. A real one puts its login before these routes. */
import { createServer, type IncomingMessage, type Server } from "node:http";
import { json } from "node:stream/consumers";
import { isRefusal, type ObjectClient } from "drumline/objects";
import { Order } from "./objects.js";

export function shopServer(drumline: ObjectClient): Server {
  return createServer((request, response) => {
    answer(drumline, request).then(
      (html) => response.writeHead(200, { "content-type": "text/html; charset=utf-8" }).end(html),
      (error) => response.writeHead(isRefusal(error) ? 409 : 500, { "content-type": "text/plain" }).end(String(error)),
    );
  });
}

/** `PUT /ID` places an order, `DELETE /ID` cancels it, and `GET /` lists the oldest open ones. */
async function answer(drumline: ObjectClient, request: IncomingMessage): Promise<string> {
  const order = drumline.object(Order, decodeURIComponent(request.url ?? "").slice(1));
  if (request.method === "PUT") await order.place(...((await json(request)) as Parameters<typeof order.place>));
  if (request.method === "DELETE") await order.cancel("by the customer");
  if (request.method !== "GET") return "";
  let rows = "";
  for await (const { key, value, answer } of drumline.find(Order, "open", { limit: 100, query: "get" })) {
    const name = key.replace(/[<&]/g, (character) => `&#${character.charCodeAt(0)};`);
    rows += `<tr><td>${name}<td>${new Date(value).toISOString()}<td>${(answer.cents / 100).toFixed(2)}`;
  }
  return `<!doctype html><title>Shop</title><h1>Open orders</h1><table><tr><th>order<th>since<th>amount${rows}</table>`;
}
