/**
 * The gRPC channel from this process to one host, and the detection of whether the host responds on it. Several
 * `HostCallSender`s can share one `MonitoredHostConnection`.
 */

import { type Access, clientEnvOf, type DeploymentPin, type HostChannel, openHostChannel } from "../../access/index.js";
import type { ClientEnv } from "../../env/plain-env.js";
import { errorDetailOf, isOpError, OpError } from "../../errors.js";
import { NODE_HOST_SERVICE } from "../../wire/index.js";
import { HostLivenessMonitor } from "./liveness-monitor.js";
import { HOST_CONNECT_TIMEOUT_MS } from "./timing.js";

/** A call was not sent, or a watch has ended, because its host does not even answer pings. */
export class SilentHostError extends OpError {
  constructor(address: string) {
    super("DL_ERR_UNREACHABLE", `${address} does not answer`, { outcome: "rejected" });
  }
}

/** A client's gRPC channel to one host, together with the detection of whether that host still responds. */
export class MonitoredHostConnection {
  readonly address: string;
  readonly env: ClientEnv;
  readonly channel: HostChannel;
  readonly liveness: HostLivenessMonitor;
  /** True if the caller can use other hosts, so calls do not wait for this host while it is silent. */
  readonly leavesSilent: boolean;
  readonly #closed = new AbortController();
  /** Cancels the open server streams. Closing a gRPC channel does not end them, and they keep the process alive. */
  readonly streams = new Set<AbortController>();
  #silence: SilentHostError | undefined;

  /**
   * Connects at the first call. `onSilent` is called when the host stops responding.
   *
   * Passing `onSilent` has a second effect: calls stop waiting for this host while it is silent. So pass it only if the
   * calls can go to other hosts instead.
   */
  constructor(address: string, access: Access, onSilent?: () => void, pin?: DeploymentPin) {
    this.address = address;
    this.env = clientEnvOf(access);
    this.channel = openHostChannel(address, access, pin);
    this.liveness = new HostLivenessMonitor(this.env, {
      ping: () => this.#ping(),
      hadTraffic: this.channel.watchTraffic(),
      onSilent,
      acceptsConnection: onSilent && (() => this.channel.probe(HOST_CONNECT_TIMEOUT_MS)),
    });
    this.leavesSilent = onSilent !== undefined;
  }

  get isClosed(): boolean {
    return this.#closed.signal.aborted;
  }

  get isConnected(): boolean {
    return this.channel.isConnected;
  }

  /**
   * Returns the error for calls while the host is silent, and otherwise undefined. All calls share one error, because
   * creating an error costs more than a whole call.
   */
  silence(): SilentHostError | undefined {
    if (!this.liveness.isSilent()) return undefined;
    this.#silence ??= new SilentHostError(this.address);
    return this.#silence;
  }

  throwIfClosed(): void {
    if (this.isClosed) throw new OpError("DL_ERR_CLOSED", "the client is closed", { outcome: "rejected" });
  }

  /** Connects if necessary. Rejects with the outcome `rejected` if no connection is established. */
  async ready(timeoutMs: number): Promise<void> {
    this.throwIfClosed();
    if (this.isConnected) return;
    const problem = await this.awaiting(this.channel.connect(Math.min(timeoutMs, HOST_CONNECT_TIMEOUT_MS)));
    if (problem === undefined) return;
    // The call was not sent, so even a write can safely go to another host.
    const why = problem.code === "DL_ERR_UNREACHABLE" ? errorDetailOf(problem) : problem.message;
    const what = problem.code === "DL_ERR_TIMEOUT" || why === "" ? this.address : `${this.address}: ${why}`;
    throw new OpError("DL_ERR_UNREACHABLE", what, { outcome: "rejected", cause: problem });
  }

  /** Returns the result of `answer`, and monitors the host's liveness while `answer` is pending. */
  awaiting<T>(answer: Promise<T>): Promise<T> {
    return answer.finally(this.liveness.add({ isWaiting: () => true, onSilent: () => {} }));
  }

  close(): void {
    if (this.isClosed) return;
    this.#closed.abort();
    for (const stream of this.streams) stream.abort();
    // A graceful close would wait for the silent host.
    if (this.liveness.isSilent()) this.channel.destroy();
    else this.channel.close();
  }

  /** Resolves to true if the host answers a ping. An error from the host counts as an answer, too. */
  async #ping(): Promise<boolean> {
    try {
      await this.channel.call(
        NODE_HOST_SERVICE.ping,
        {},
        { timeoutMs: HOST_CONNECT_TIMEOUT_MS, signal: this.#closed.signal },
      );
      return true;
    } catch (error) {
      return isOpError(error) && error.code !== "DL_ERR_TIMEOUT" && error.code !== "DL_ERR_UNREACHABLE";
    }
  }
}
