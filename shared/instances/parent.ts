/**
 * The interface through which an instance talks to the parent process that started it. An instance is one of several
 * processes that run the same program on one machine.
 */
import { OpError } from "../errors.js";
import {
  type InstanceStartMessage,
  type MessageFromInstance,
  packFailure,
  parseMessageToInstance,
} from "./messages.js";

/**
 * An instance's connection to its parent process, together with the parent's start message. An instance is one of
 * several processes of a program on this machine.
 */
export interface ParentConnection extends InstanceStartMessage {
  /** The numbers of the instances on this machine that are not ready. */
  readonly notReady: readonly number[];
  /** Tells the parent that this instance is ready. `facts` is passed to the supervisor's `onReady`. */
  sendReady(facts?: unknown): void;
  /**
   * Tells the parent whether this instance is catching up. While the instance is catching up, it stays in `notReady`,
   * even after `sendReady`.
   */
  sendBehind(isBehind: boolean): void;
  /** Tells the parent why this instance did not start. Resolves when the process may exit. */
  sendFailure(error: unknown): Promise<void>;
}

/** Waits for the first message of the parent. Rejects if there is no parent, or if the parent exits. */
export async function waitForParentConnection(): Promise<ParentConnection> {
  const orphaned = (): OpError =>
    new OpError("DL_ERR_INVALID_OPERATION", "this program runs one of several instances: their parent starts it");
  if (process.connected !== true) throw orphaned();
  let notReady: readonly number[] = [];
  const start = await new Promise<InstanceStartMessage>((resolve, reject) => {
    process.on("message", (message) => {
      const parsed = parseMessageToInstance(message);
      if (parsed === undefined) return;
      if ("start" in parsed) resolve(parsed.start);
      else notReady = parsed.notReady;
    });
    process.once("disconnect", () => reject(orphaned()));
  });
  return {
    ...start,
    get notReady() {
      return notReady;
    },
    sendReady: (facts) => void send({ event: "ready", facts }),
    sendBehind: (isBehind) => void send({ event: "behind", isBehind }),
    sendFailure: (error) => send({ event: "failed", failure: packFailure(error) }),
  };
}

/** Sends a message to the parent. The promise resolves even if the parent has exited. */
function send(message: MessageFromInstance): Promise<void> {
  return new Promise((resolve) => {
    if (process.connected === true && process.send !== undefined) process.send(message, () => resolve());
    else resolve();
  });
}
