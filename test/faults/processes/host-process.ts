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

export interface HostSettings {
  readonly dataDir: string;
  readonly walDir?: string;
  readonly raftAddress: string;
  readonly listenAddress?: string;
  readonly apiAddress: string;
  readonly rttMs: number;
}

export type ToHost =
  | {
      readonly kind: "start";
      readonly shardId: number;
      readonly replicaId: number;
      readonly members: readonly (readonly [number, string])[];
      readonly snapshotEntries: number;
    }
  | { readonly kind: "stop" };

export type FromHost =
  | { readonly kind: "open"; readonly raftAddress: string; readonly apiAddress: string }
  | { readonly kind: "started" };

function say(message: FromHost): void {
  process.send?.(message);
}

function fatal(error: unknown): never {
  process.stderr.write(formatFatalError(error));
  if (error instanceof FatalStorageError && error.stuck) process.kill(process.pid, "SIGKILL");
  process.exit(EXIT_CODES.fatal);
}

async function main(settings: HostSettings): Promise<void> {
  const app = kvApp();
  const host = await NodeHost.open({ ...settings, insecure: true, apps: [app], onFatal: fatal });
  const handle = async (message: ToHost): Promise<void> => {
    if (message.kind === "stop") {
      await host.close();
      process.exit(0);
    }
    const { shardId, replicaId, members, snapshotEntries } = message;
    const config = { shardId, replicaId, snapshotEntries, compactionOverhead: 100 };
    await host.startApp(new Map(members), false, app, config);
    say({ kind: "started" });
  };
  process.on("disconnect", () => process.exit(0));
  process.on("message", (message: ToHost) => {
    handle(message).catch(fatal);
  });
  say({ kind: "open", raftAddress: host.raftAddress, apiAddress: host.apiAddress });
}

main(JSON.parse(process.argv[2] ?? "{}")).catch(fatal);
