/**
 * The web server of the shop. Its routes make changes, and browser clients only watch. A real server requires a login
 * for both.
 */
import { randomUUID } from "node:crypto";
import { createServer, type IncomingMessage, type Server } from "node:http";
import { json } from "node:stream/consumers";
import { isRefusal, type ObjectClient } from "drumline/objects";
import { Order, Stock } from "./objects.js";
import { PAGE, PRODUCTS } from "./page.js";

export function shopServer(drumline: ObjectClient): Server {
  const server = createServer((request, response) => {
    if (request.url === "/") return void response.setHeader("content-type", "text/html; charset=utf-8").end(PAGE);
    const send = (status: number, type: string, body: string): void =>
      void response.writeHead(status, { "content-type": type }).end(body);
    answer(drumline, request).then(
      (value) =>
        value === undefined
          ? send(404, "text/plain", "not found")
          : send(200, "application/json", JSON.stringify(value)),
      (error) => send(isRefusal(error) ? 409 : 500, "text/plain", error.message),
    );
  });
  drumline.attach(server, { path: "/objects", types: [Order, Stock], authenticate: () => `visitor:${randomUUID()}` });
  return server;
}

/** Adds ten of each product. */
export async function restock(drumline: ObjectClient): Promise<void> {
  for (const [sku, cents] of Object.entries(PRODUCTS)) await drumline.object(Stock, sku).supply(10, cents);
}

/** Resolves to undefined if there is no such route or order. */
async function answer(drumline: ObjectClient, request: IncomingMessage): Promise<unknown> {
  const route = `${request.method} ${request.url}`;
  if (route === "GET /orders") return await newestOrders(drumline, "placed");
  if (route === "GET /orders?open") return await newestOrders(drumline, "open");
  if (route === "POST /stock") return await restock(drumline).then(() => true);
  const [, method, id] = /^(PUT|DELETE) \/orders\/([\w-]+)$/.exec(route) ?? [];
  if (id === undefined) return undefined;
  const order = drumline.object(Order, id);
  if (method === "PUT") await order.place(...((await json(request)) as Parameters<typeof order.place>));
  else if (await drumline.exists(Order, id)) await order.cancel("by the customer");
  else return undefined;
  return true;
}

async function newestOrders(drumline: ObjectClient, index: "placed" | "open"): Promise<string[]> {
  const ids: string[] = [];
  for await (const { key } of drumline.find(Order, index, { reverse: true, limit: 20 })) ids.push(key);
  return ids;
}
