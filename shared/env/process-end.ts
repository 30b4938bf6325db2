/**
 * Runs a step when the process begins to exit, by `process.exit` or an uncaught exception. The kernel closes a process's
 * sockets only after Node has stopped its threads and the memory is freed, which can take seconds. A server that closes
 * its sockets in such a step lets its peers fail over immediately.
 */
import type { Server, Socket } from "node:net";

/** Calls `step`, which must be synchronous, before the other `exit` listeners. Returns a function that cancels that. */
export function beforeProcessEnds(step: () => void): () => void {
  // A process may run any number of hosts, which must not cause Node's warning about leaked listeners.
  changeListenerLimit(1);
  process.prependListener("exit", step);
  return () => {
    process.off("exit", step);
    changeListenerLimit(-1);
  };
}

/** Closes a listening server and its connections when the process begins to exit, unless it has closed by then. */
export function closeBeforeProcessEnds(server: Server): void {
  const sockets = new Set<Socket>();
  server.on("connection", (socket) => {
    sockets.add(socket);
    socket.once("close", () => sockets.delete(socket));
  });
  const cancel = beforeProcessEnds(() => {
    server.close();
    for (const socket of sockets) socket.destroy();
  });
  server.once("close", cancel);
}

function changeListenerLimit(by: number): void {
  const limit = process.getMaxListeners();
  // 0 means that there is no limit.
  if (limit !== 0) process.setMaxListeners(limit + by);
}
