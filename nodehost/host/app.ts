/** The public type of an app. It extends the engine's type with `onHostStart`, which needs a complete NodeHost. */
import type { Registry } from "prom-client";
import type { Logger } from "../../shared/env/env.js";
import type {
  ConcurrentStateMachineFactory,
  OnDiskStateMachineFactory,
  StateMachineFactory,
  WhileLeader,
} from "../rsm/state-machine.js";
import type { NodeHost } from "./nodehost.js";

/** What an app's `onHostStart` gets. */
export interface HostStartContext {
  /** The open host. The `drumline` command that opened it also closes it. */
  readonly host: NodeHost;
  /** Aborts when the process begins to shut down, before the host hands its leaderships over. */
  readonly signal: AbortSignal;
  /** The host's logger, with the name of the app. */
  readonly logger: Logger;
  /** The prom-client registry behind `/metrics`. */
  readonly metrics: Registry;
}

/**
 * Starts code beside the host, such as a server. `drumline nodehost` and `drumline serve` call it once per host, and
 * report the host as ready only when this hook has returned. If the hook throws, the host does not start.
 * `NodeHost.open` does not call the hook, because a program that embeds a host runs such code itself.
 */
export type OnHostStart = (context: HostStartContext) => unknown;

/** A named factory that a NodeHost process registers, so that the masters can start shards of this app on that host. */
export type App =
  | {
      readonly name: string;
      readonly kind: "memory";
      readonly create: StateMachineFactory;
      readonly whileLeader?: WhileLeader;
      readonly onHostStart?: OnHostStart;
    }
  | {
      readonly name: string;
      readonly kind: "concurrent";
      readonly create: ConcurrentStateMachineFactory;
      readonly whileLeader?: WhileLeader;
      readonly onHostStart?: OnHostStart;
    }
  | {
      readonly name: string;
      readonly kind: "onDisk";
      readonly create: OnDiskStateMachineFactory;
      readonly whileLeader?: WhileLeader;
      readonly onHostStart?: OnHostStart;
    };
