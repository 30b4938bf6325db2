/**
 * Composes a host from its settings, for `open`, `serve` and `nodehost` alike. The caller closes what is opened here.
 */

import { type MasterLink, NodeHost, type NodeHostOptions } from "../../nodehost/index.js";
import { type ObjectCallsOptions, objectCalls, serveObjects } from "../../nodehost/objects.js";
import { deriveControlPlaneTiming } from "../../shared/config/timing.js";
import { withPortOf } from "../../shared/input/host-port.js";
import { omitUndefined } from "../../shared/input/omit-undefined.js";
import {
  portAddressesOf,
  type SingleProcessSettings,
  type SingleProcessSettingsWithDefaults,
  tlsAndTokenOptionsOf,
} from "./settings.js";

/** The settings that mean the same whether a host runs in its master's process or in a separate process. */
export type HostSettings = SingleProcessSettings &
  Pick<SingleProcessSettingsWithDefaults, "host" | "downAfter" | "rttMs">;

/**
 * The options of `openHost` that depend on how the host runs: in one process with its master, or separately on a
 * network.
 */
export interface OpenHostOptions {
  /** The directory, addresses, apps and environment of the host. */
  readonly options: NodeHostOptions;
  readonly master: Pick<MasterLink, "nats" | "controlSignatures">;
  readonly calls: ObjectCallsOptions;
  /** Called as soon as the host is open, so that the caller closes it even if a later step fails. */
  readonly onOpen: (host: NodeHost) => void;
}

/** Opens a host, and resolves when it accepts calls to objects. */
export async function openHost(settings: HostSettings, parts: OpenHostOptions): Promise<NodeHost> {
  const { walDir, hostId, region, labels = {}, rttMs, sessionTimeout = 0, dataCheckInterval } = settings;
  const { reportIntervalMs, peerEvidenceMs } = deriveControlPlaneTiming(settings.downAfter);
  const host = await NodeHost.open({
    ...parts.options,
    ...tlsAndTokenOptionsOf(settings),
    master: { ...parts.master, reportIntervalMs, peerSilenceMs: peerEvidenceMs },
    insecure: settings.insecure === true,
    rttMs,
    labels,
    sessionTimeoutMs: sessionTimeout,
    ...omitUndefined({ dataCheckIntervalMs: dataCheckInterval, walDir, hostId, region }),
  });
  parts.onOpen(host);
  objectCalls(host, {
    ...parts.calls,
    showKeys: settings.objectsShowKeys === true,
    effectsMax: settings.objectsEffects,
    effectsEachMax: settings.objectsEffectsEach,
  });
  return host;
}

/**
 * Serves objects over HTTP, and resolves to the address that others use. Resolves to undefined if `objectsPort` is not
 * set.
 */
export async function openObjectsPort(
  host: NodeHost,
  settings: HostSettings,
  defer: (close: () => Promise<void>) => void,
): Promise<string | undefined> {
  const port = portAddressesOf(settings, "objects");
  if (port === undefined) return undefined;
  const { objectsHosts: hosts, objectsOrigins: origins } = settings;
  const server = await serveObjects(host, { address: port.listen, hosts, origins });
  defer(() => server.close());
  return withPortOf(port.address, server.address);
}
