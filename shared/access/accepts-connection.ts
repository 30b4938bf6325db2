/**
 * Tells whether a silent process is merely blocked, by opening a TCP connection to it. The kernel accepts connections
 * for a blocked process, but connecting fails if the process has exited or is cut off by a network partition.
 */
import { connect } from "node:net";
import type { HostPort } from "../input/host-port.js";

/**
 * Resolves to true if the address accepts a TCP connection. The function closes that connection without sending
 * anything. Never rejects.
 */
export function canConnectOverTcp({ host, port }: HostPort, timeoutMs: number): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect({ host, port, timeout: timeoutMs }).unref();
    const end = (isAccepted: boolean): void => {
      socket.destroy();
      resolve(isAccepted);
    };
    socket.on("connect", () => end(true));
    for (const failure of ["error", "timeout"]) socket.on(failure, () => end(false));
  });
}
