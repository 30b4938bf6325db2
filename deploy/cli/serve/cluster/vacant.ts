/** Distinguishes a machine that runs no master from a machine whose master is only slow or unreachable. */
import { connect } from "node:net";
import { systemErrorCode } from "../../../../shared/errors.js";
import { parseHostPort } from "../../../../shared/input/host-port.js";

const ANSWER_MS = 2_000;

/**
 * True only if the machine refuses a connection to this `host:port`, which proves that nobody listens there. A
 * connection that is accepted and immediately closed also counts as refused. A proxy, such as the one that publishes a
 * container's port, behaves that way if nobody listens behind it.
 */
export function isNobodyListening(address: string): Promise<boolean> {
  const { host = "", port = 0 } = parseHostPort(address) ?? {};
  return new Promise((resolve) => {
    const socket = connect({ host, port, timeout: ANSWER_MS });
    const end = (answer: boolean): void => {
      socket.destroy();
      resolve(answer);
    };
    socket.on("data", () => end(false));
    socket.on("timeout", () => end(false));
    socket.on("end", () => end(true));
    socket.on("error", (error) => end(["ECONNREFUSED", "ECONNRESET"].includes(systemErrorCode(error) ?? "")));
  });
}
