/**
 * One NodeHost in a separate process that a test can isolate, freeze, starve and kill. It serves gRPC and the app kv,
 * and restarts the replicas in its directory immediately. It ends when its IPC channel closes. If the log cannot be
 * written it prints one line and exits with code 70, as the nodehost command does.
 *
 *   node host-process.js '<HostSettings as JSON>'
 */

import { EXIT_CODES, formatFatalError } from "../../../deploy/cli/common/failure.js";
import { kvApp } from "../../../nodehost/apps/index.js";
import { FatalStorageError, NodeHost } from "../../../nodehost/index.js";
import { exportUrl } from "../../compat/build.js";

export interface HostSettings {
  readonly dataDir: string;
  readonly walDir?: string;
  readonly raftAddress: string;
  readonly listenAddress?: string;
  readonly apiAddress: string;
  readonly rttMs: number;
  /** The folder of another release's package, which then runs the host. */
  readonly home?: string | undefined;
  /** If true, the host finds the others only by the `routes` of its start message. */
  readonly isRouted?: boolean | undefined;
}

export type ToHost =
  | {
      readonly kind: "start";
      readonly shardId: number;
      readonly replicaId: number;
      readonly members: readonly (readonly [number, string])[];
      readonly snapshotEntries: number;
      readonly leaseRead?: boolean;
      /** The address at which this host reaches each host id. */
      readonly routes?: readonly (readonly [string, string])[];
    }
  /** Throws an uncaught exception, and then hangs in its exit like a process with a large heap. */
  | { readonly kind: "throw" }
  | { readonly kind: "stop" };

export type FromHost =
  | { readonly kind: "open"; readonly hostId: string; readonly raftAddress: string; readonly apiAddress: string }
  | { readonly kind: "started" };

function say(message: FromHost): void {
  process.send?.(message);
}

function fatal(error: unknown): never {
  process.stderr.write(formatFatalError(error));
  if (error instanceof FatalStorageError && error.stuck) process.kill(process.pid, "SIGKILL");
  process.exit(EXIT_CODES.fatal);
}

function throwAndHang(): void {
  process.on("exit", () => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0));
  setImmediate(() => {
    throw new Error("planted");
  });
}

async function load(home: string | undefined): Promise<{ kvApp: typeof kvApp; NodeHost: typeof NodeHost }> {
  if (home === undefined) return { kvApp, NodeHost };
  return { ...(await import(exportUrl(home, "drumline"))), ...(await import(exportUrl(home, "drumline/kv"))) };
}

async function main({ home, isRouted, ...settings }: HostSettings): Promise<void> {
  const build = await load(home);
  const app = build.kvApp();
  let routes = new Map<string, string>();
  const registry = async () => ({ resolve: (hostId: string) => routes.get(hostId), learn() {} });
  const factories = isRouted === true ? { registry } : {};
  const host = await build.NodeHost.open({ ...settings, insecure: true, apps: [app], factories, onFatal: fatal });
  const handle = async (message: ToHost): Promise<void> => {
    if (message.kind === "stop") {
      await host.close();
      process.exit(0);
    }
    if (message.kind === "throw") return throwAndHang();
    const { shardId, replicaId, members, snapshotEntries, leaseRead = false } = message;
    const config = { shardId, replicaId, snapshotEntries, leaseRead, compactionOverhead: 100 };
    routes = new Map(message.routes);
    await host.startApp(new Map(members), false, app, config);
    say({ kind: "started" });
  };
  process.on("disconnect", () => process.exit(0));
  process.on("message", (message: ToHost) => {
    handle(message).catch(fatal);
  });
  say({ kind: "open", hostId: host.hostId, raftAddress: host.raftAddress, apiAddress: host.apiAddress });
}

main(JSON.parse(process.argv[2] ?? "{}")).catch(fatal);
