/**
 * Keeps the hosts of `drumline dev` running, and restarts them with a new version of the module.
 *
 * Invariant: a host is stopped only while all others run. So if an edit breaks the module in the middle of a rolling
 * restart, only one host is down, and the objects stay available.
 */
import { errorText } from "../../../shared/errors.js";
import type { Output } from "../common/output.js";
import type { LocalCluster, LocalClusterNode } from "../local/local-cluster.js";

/** The three hosts of `drumline dev`. Calls to the methods of this class must not overlap. */
export class DevHosts {
  readonly #cluster: LocalCluster;
  readonly #output: Output;
  readonly #stop: AbortSignal;

  constructor(cluster: LocalCluster, output: Output, stop: AbortSignal) {
    this.#cluster = cluster;
    this.#output = output;
    this.#stop = stop;
  }

  /** Hosts that could not start, or that exited by themselves (for example because a command did not return). */
  get ended(): LocalClusterNode[] {
    return this.#cluster.hosts.filter(({ process }) => !process.running);
  }

  /** Starts the hosts that have exited. Resolves to false if one did not start. */
  async revive(): Promise<boolean> {
    for (const host of this.ended) {
      if (this.#stop.aborted) return false;
      this.#output.note(`${host.name} exited and is being restarted; its log is ${host.process.logPath}`);
      if (!(await this.#start(host))) return false;
      this.#tell("restarted", `${host.name} runs again`);
    }
    return true;
  }

  /** Restarts one host at a time. Resolves to false if one did not start. */
  async restartAll(): Promise<boolean> {
    for (const host of this.#cluster.liveHosts) {
      if (this.#stop.aborted || !(await this.revive())) return false;
      await host.process.stop();
      if (!(await this.#start(host))) return false;
    }
    if (!(await this.revive())) return false;
    this.#tell("reloaded", "the hosts run the new version");
    return true;
  }

  #tell(event: string, text: string): void {
    if (this.#output.json) this.#output.object({ event, pids: this.#cluster.hosts.map((host) => host.process.pid) });
    else this.#output.line(text);
  }

  async #start(host: LocalClusterNode): Promise<boolean> {
    try {
      await this.#cluster.restartHost(host);
      return true;
    } catch (error) {
      if (!this.#stop.aborted) this.#output.note(errorText(error));
      await host.process.kill();
      return false;
    }
  }
}
