/**
 * NodeHost, the main class of the library: opens a host and closes it. The other methods of NodeHost are in HostCalls,
 * so that the host's services can use them without an import cycle.
 *
 * Invariants: if `open` fails, it releases everything that it opened; `close` runs once and answers all open requests.
 */
import { createRealEnv } from "../../shared/env/real-env.js";
import { CALL_OPTIONS, NUMBER, OptionTable } from "../../shared/input/option-table.js";
import { HostCalls } from "../api/host-calls.js";
import type { CallOptions } from "../api/options/call-options.js";
import { checkNodeHostOptions } from "../api/options/check-options.js";
import { DEFAULT_CLOSE_TIMEOUT_MS, type NodeHostOptions, resolveCallTimeoutMs } from "../api/options/options.js";
import type { Parts } from "../api/parts/parts.js";
import { awaitWithinTimeout } from "../api/requests/waiting.js";
import { injectStateMachineModule } from "../objects/app.js";
import { objectCalls } from "../objects/host-objects.js";
import { serveObjects } from "../objects/http/gateway.js";
import * as machineCode from "../objects/machines.js";
import type { App } from "../rsm/state-machine.js";
import { openHostParts } from "./compose.js";
import { Readiness } from "./readiness.js";
import { type HostServices, startHostServices } from "./services.js";

const CLOSE_OPTIONS = new OptionTable({ timeoutMs: NUMBER });

/**
 * A Raft node that runs replicas of many shards (Raft groups) in this process. `open` a host, start replicas, propose
 * and read, then `close` it. All methods may be called at any time and concurrently; none of them blocks the process.
 */
export class NodeHost extends HostCalls implements AsyncDisposable {
  #services: HostServices | undefined;
  #closing: Promise<void> | undefined;
  #readiness: Readiness | undefined;

  private constructor(parts: Parts, options: NodeHostOptions) {
    super(parts, options);
  }

  /**
   * Starts a host: opens the data directory, recovers the log and begins to listen. `startReplica` and similar methods
   * then start replicas.
   *
   * Rejects with DL_ERR_INVALID_CONFIG, DL_ERR_INVALID_ADDRESS, DL_ERR_DIRECTORY_LOCKED, DL_ERR_HOST_MISMATCH,
   * DL_ERR_DEPLOYMENT_MISMATCH, DL_ERR_LOGDB_CORRUPT, DL_ERR_ADDRESS_IN_USE, DL_ERR_VERSION, DL_ERR_DISK_FULL or
   * DL_ERR_STORAGE_FAILED. There is no time limit without `timeoutMs`. After any failure, even DL_ERR_TIMEOUT and
   * DL_ERR_CANCELED, nothing stays open.
   *
   * @example
   * ```ts
   * import { NodeHost } from "drumline";
   * import { Counter } from "./counter.js";
   *
   * const host = await NodeHost.open({ raftAddress: "127.0.0.1:7600", dataDir: "data/host-1" });
   * const members = new Map([[1, "127.0.0.1:7600"]]); // the Raft address of each replica
   * await host.startReplica(members, false, () => new Counter(), { shardId: 1, replicaId: 1 });
   * await host.waitReady(1);
   * await host.syncPropose(host.getNoOPSession(1), "abc");
   * console.log(await host.syncRead(1, undefined));
   * await host.close();
   * ```
   */
  static async open(options: NodeHostOptions, call?: CallOptions): Promise<NodeHost> {
    checkNodeHostOptions(options);
    CALL_OPTIONS.check("NodeHost.open", call);
    const opening = NodeHost.#open(options);
    try {
      return await awaitWithinTimeout(
        options.env ?? createRealEnv(),
        call,
        `opening ${options.dataDir}`,
        () => opening,
      );
    } catch (error) {
      // The host may finish opening after a timeout or cancellation.
      opening.then((host) => host.close()).catch(() => {});
      throw error;
    }
  }

  static async #open(options: NodeHostOptions): Promise<NodeHost> {
    const parts = await openHostParts(options);
    const host = new NodeHost(parts, options);
    try {
      host.#services = await startHostServices({
        host,
        env: parts.env,
        files: parts.files,
        logDb: parts.logDb,
        metrics: parts.metrics,
        engine: parts.engine,
        refuse: parts.refuse,
        contacts: parts.contacts,
        takeDeployment: parts.takeDeployment,
        asked: () => parts.engine.whenAsked(),
      });
    } catch (error) {
      await parts.close(DEFAULT_CLOSE_TIMEOUT_MS).catch(() => {});
      throw error;
    }
    return host;
  }

  /** Address of the gRPC API, with the port that is actually bound. "" if the host serves none. */
  get apiAddress(): string {
    return this.#services?.apiAddress ?? "";
  }

  /**
   * A function that serves an API call stream from a client in this process. Undefined if the API is off or needs
   * certificates. @internal
   */
  get serveLocal(): HostServices["serveLocal"] {
    return this.#services?.serveLocal;
  }

  /**
   * The implementations of `objectCalls` and `serveObjects`. The entry point `drumline/objects` gets them from the host
   * instead of importing them, so that a program without a host does not load this code.
   * @internal
   */
  get objectCode(): { readonly objectCalls: typeof objectCalls; readonly serveObjects: typeof serveObjects } {
    return { objectCalls, serveObjects };
  }

  /** @internal */
  protected prepareApp(app: App | undefined): void {
    injectStateMachineModule(app, machineCode);
  }

  /**
   * The check behind `/readyz` of `drumline nodehost`. Returns "" if the host is ready, and otherwise one line for each
   * reason. The host begins to check at the first call, so poll this method.
   *
   * The host is ready when every replica with data here runs and has caught up once. A rolling restart may then stop
   * the next host. A host that was ready stays ready until it closes, or until its peers or masters refuse its data
   * directory, for example as an outdated copy.
   */
  whyNotReady(): string {
    const { closed, refusal } = this.parts.engine;
    if (closed || this.#closing !== undefined) return "the host is closed";
    if (refusal !== undefined) return `${refusal.code}: ${refusal.detail}`;
    this.#readiness ??= this.watchReadiness();
    return this.#readiness.why;
  }

  /** Sends a report to the masters now, without waiting for the report interval. @internal */
  reportNow(): void {
    this.#services?.report();
  }

  /** Learns the deployment's feature level from a master in this process, without waiting for a report. @internal */
  learnFeatureLevel(level: number): Promise<void> {
    return this.parts.level.learn(level);
  }

  /** Begins to watch whether the replicas with data on this host have started and caught up. @internal */
  watchReadiness(hasNetwork?: () => boolean): Readiness {
    const { engine, logDb, env } = this.parts;
    const failures = this.#services?.startFailures;
    return new Readiness({ engine, logDb, env, failures, hasNetwork });
  }

  /**
   * Stops all replicas and releases all resources. Idempotent. Open requests settle as `terminated`. If a disk or a
   * state machine does not return within `timeoutMs` (default 60,000), rejects with DL_ERR_TIMEOUT; the directory then
   * stays locked until the process ends. If effects of objects are still running, they first get some time to finish.
   */
  close(options?: Pick<CallOptions, "timeoutMs">): Promise<void> {
    const error = CLOSE_OPTIONS.errorOf("close", options);
    if (error !== undefined) return Promise.reject(error);
    this.#closing ??= this.#close(resolveCallTimeoutMs(options, DEFAULT_CLOSE_TIMEOUT_MS));
    return this.#closing;
  }
  async #close(timeoutMs: number): Promise<void> {
    const effects = this.objects?.finishEffects?.(timeoutMs);
    const withdrawal = this.objects?.withdrawVersions?.(timeoutMs, effects);
    if (effects !== undefined) await effects;
    if (withdrawal !== undefined) await withdrawal;
    this.parts.events.publish({ type: "hostShuttingDown" });
    try {
      await this.#services?.close();
    } finally {
      await this.parts.close(timeoutMs);
    }
  }
  /** Calls `close`, for `await using`. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}
