/** Runs in each host, of any build, and counts the bytes that the host reads from its incoming connections. */
import { subscribe } from "node:diagnostics_channel";
import { renameSync, writeFileSync } from "node:fs";
import type { Socket } from "node:net";

const EVERY_MS = 200;

/** Keeps the file `<prefix>-<pid>` up to date with the totals by local port, as JSON. */
export function recordReceivedBytes(prefix: string): void {
  const open = new Map<Socket, number>();
  const closed: Record<number, number> = {};
  subscribe("net.server.socket", (message) => {
    const { socket } = message as { readonly socket: Socket };
    const port = socket.localPort ?? 0;
    open.set(socket, port);
    socket.once("close", () => {
      open.delete(socket);
      closed[port] = (closed[port] ?? 0) + socket.bytesRead;
    });
  });
  const path = `${prefix}-${process.pid}`;
  setInterval(() => {
    const totals = { ...closed };
    for (const [socket, port] of open) totals[port] = (totals[port] ?? 0) + socket.bytesRead;
    writeFileSync(`${path}.new`, JSON.stringify(totals));
    renameSync(`${path}.new`, path);
  }, EVERY_MS).unref();
}
