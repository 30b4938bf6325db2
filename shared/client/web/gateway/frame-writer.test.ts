/** The frames of replies, as the package `ws` reads them. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import type { Duplex } from "node:stream";
import { test } from "node:test";
import { WebSocket, WebSocketServer } from "ws";
import { eventually } from "../../../../test/kit/wait.js";
import { decodeValue, encodeValue } from "../../../objects/value.js";
import type { Reply } from "../browser/protocol.js";
import { encodeReplyFrame, FrameWriter } from "./frame-writer.js";

const replyOf = (bytes: number): Reply => ({ kind: "rows", id: 1, value: new Uint8Array(bytes), born: 1, upTo: 1 });

test("a browser reads replies of every length around the limits of the three headers", async (t) => {
  const sockets = new WebSocketServer({ noServer: true });
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const head = encodeValue(replyOf(0), "").length;
  const replies = [126, 2 ** 16].flatMap((limit) => [-4, -3, -2, -1, 0, 1].map((by) => replyOf(limit - head + by)));
  server.on("upgrade", (request, socket, first) => {
    sockets.handleUpgrade(request, socket, first, () => {
      for (const reply of replies) socket.write(encodeReplyFrame(reply));
    });
  });
  const browser = new WebSocket(`ws://127.0.0.1:${(server.address() as AddressInfo).port}/`);
  t.after(() => {
    browser.terminate();
    server.close();
  });
  const got: unknown[] = [];
  browser.on("message", (data: Buffer) => got.push(decodeValue(data)));
  await eventually("all replies", () => got.length === replies.length);
  assert.deepEqual(got, replies);
});

test("the frames of a turn are written together, large ones immediately, and none after the connection has closed", () => {
  const writes: number[] = [];
  const socket = { write: ({ length }: Uint8Array) => writes.push(length) } as unknown as Duplex;
  const due: (() => void)[] = [];
  const soon = (call: () => void) => ({ cancel() {}, at: due.push(call) });
  let isOpen = true;
  const writer = new FrameWriter(socket, { soon }, () => isOpen);
  const turn = (...lengths: number[]): number[] => {
    for (const length of lengths) writer.write(new Uint8Array(length));
    for (const call of due.splice(0)) call();
    return writes.splice(0);
  };
  assert.deepEqual(turn(1, 2, 3), [6]);
  assert.deepEqual(turn(1, 20_000, 3), [20_001, 3]);
  isOpen = false;
  assert.deepEqual(turn(1), []);
});
