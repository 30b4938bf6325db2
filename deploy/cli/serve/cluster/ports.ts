/** Finds out whether a port of this machine can be bound, before another program tries it. */
import { createServer } from "node:net";
import { OpError, systemErrorCode } from "../../../../shared/errors.js";
import { formatHostPort } from "../../../../shared/input/host-port.js";

/**
 * Checks that the port can be bound. `user` names the port's purpose in the error. Rejects with DL_ERR_ADDRESS_IN_USE
 * or DL_ERR_INVALID_ADDRESS, as the servers of this package do.
 */
export function checkPortBindable(host: string, port: number, user: string): Promise<void> {
  return new Promise((resolve, reject) => {
    const server = createServer((socket) => socket.destroy());
    server.once("error", (cause) => {
      const code = systemErrorCode(cause) === "EADDRINUSE" ? "DL_ERR_ADDRESS_IN_USE" : "DL_ERR_INVALID_ADDRESS";
      reject(new OpError(code, `${formatHostPort(host, port)} (${user}): ${cause.message}`, { cause }));
    });
    server.listen({ host, port }, () => server.close(() => resolve()));
  });
}
