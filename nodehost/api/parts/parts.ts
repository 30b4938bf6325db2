/** The components of an open host, which its methods and services use. `openHostParts` creates them. */
import type { Env } from "../../../shared/env/env.js";
import type { TextMetrics } from "../../../shared/env/text-metrics.js";
import type { Files } from "../../../shared/files/port.js";
import type { DataVerifier } from "../../background/data-verifier.js";
import type { HostClock } from "../../background/host-clock.js";
import type { HostIdentity } from "../../datadir/host-dir.js";
import type { DirectoryRefusal, Engine } from "../../engine/index.js";
import type { LogDb } from "../../logdb/port.js";
import type { HostLevel } from "../../peers/host-level.js";
import type { PeerContacts } from "../../peers/peer-contacts.js";
import type { AddressBook, Transport } from "../../transport/index.js";
import type { EventHub } from "../events/event-hub.js";
import type { LeaderHub } from "../events/leader-hub.js";
import type { WhileLeaderRunners } from "./while-leader-runners.js";

/** The components of an open host, such as its log, engine and transport. */
export interface Parts {
  readonly env: Env;
  /** Collects everything that goes to `env.metrics`, and renders it as text. */
  readonly metrics: TextMetrics;
  readonly files: Files;
  readonly identity: HostIdentity;
  readonly raftAddress: string;
  readonly logDb: LogDb;
  readonly transport: Transport;
  readonly addressBook: AddressBook;
  readonly engine: Engine;
  readonly reader: DataVerifier;
  readonly leaders: LeaderHub;
  readonly leaderRuns: WhileLeaderRunners;
  /**
   * The state machine warnings that were already logged. Without this set, every replica of an app would log the same
   * warnings again.
   */
  readonly machineWarnings: Set<string>;
  readonly events: EventHub;
  readonly contacts: PeerContacts;
  readonly level: HostLevel;
  readonly clock: HostClock;
  /**
   * Replaces the host's deployment id, after storing the new id durably. Defined only if the id is provisional: the
   * host has the default id merely because neither its configuration nor the masters have supplied an id.
   */
  readonly takeDeployment: ((deploymentId: number) => Promise<void>) | undefined;
  /** Permanently stops all replicas, because the data directory is an old copy or is used twice. */
  readonly refuse: (refusal: DirectoryRefusal) => void;
  /** Closes all components. Rejects with DL_ERR_TIMEOUT if that takes longer than `timeoutMs`; see cleanup-stack.ts. */
  close(timeoutMs: number): Promise<void>;
}
