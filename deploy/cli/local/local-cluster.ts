/**
 * The processes of a deployment on this machine: broker, masters, NodeHosts. Starts, kills and restarts them with their
 * data, and stops them in order. It knows only processes and addresses, no shards.
 */
import { execFile } from "node:child_process";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { type DetailedStatus, MasterClient } from "../../../shared/client/index.js";
import { initFileText } from "../../../shared/config/index.js";
import { errorText } from "../../../shared/errors.js";
import { ClusterFailure } from "./deadline.js";
import { childEnvironment, DrumlineProcess, type ProcessOptions } from "./drumline-process.js";
import { freePortTriples } from "./ports.js";

/** Timeout of a call to the masters. It is short, because callers poll. */
const CALL_MS = 2_000;
/** Timeout for creating shards. It is long, because the machine may be busy with starting processes. */
export const CREATE_SHARDS_TIMEOUT_MS = 20_000;

/** The options of a `LocalCluster`. */
export interface ClusterOptions {
  readonly directory: string;
  readonly downAfterMs: number;
  /** Path of the CLI. Default: the `drumline` command of this package. */
  readonly program?: string;
  /** Additional flags of every master. */
  readonly masterFlags?: readonly string[];
  /** Returns additional flags for the host with this number. Hosts are numbered from 1. */
  readonly hostFlags?: (host: number) => readonly string[];
  /** If true, hosts keep their ports across restarts. By default they use any free ports. */
  readonly fixedHostPorts?: boolean;
  /** The base port of each master and each host. A process uses its base port and the next two. Default: free ports. */
  readonly ports?: { readonly masters: readonly number[]; readonly hosts: readonly number[] };
  /**
   * Options for the host processes. By default they run in `directory`, and their output goes only to their log files.
   */
  readonly hostProcess?: Pick<ProcessOptions, "cwd" | "onOutput" | "env" | "readyLimitMs">;
  /** Id of the deployment. Its data may already be in `directory`. By default, `drumline init` makes a new id. */
  readonly deploymentId?: number;
  /** URL of a running NATS server. Default: start `drumline broker`. */
  readonly nats?: string;
}

/** A master or NodeHost of a `LocalCluster` (not a member of a shard). Its `process` changes when it is restarted. */
export interface LocalClusterNode {
  /** For example "master-1" or "host-3". */
  readonly name: string;
  readonly dataDir: string;
  /** The first of the process's three consecutive ports, or 0 if the process uses any free ports. */
  readonly ports: number;
  process: DrumlineProcess;
  raftAddress: string;
  apiAddress: string;
  httpAddress: string;
  /** For hosts only: the id that the host reports. */
  hostId: string;
}

/** Placeholders until the process has printed its ready line. */
const UNKNOWN = { raftAddress: "", apiAddress: "", httpAddress: "", hostId: "" };

/** Timeout of a CLI command. It is long because processes start slowly on a busy machine. */
const COMMAND_LIMIT_MS = 120_000;
const LAUNCHER = fileURLToPath(new URL("../../../../deploy/drumline.cjs", import.meta.url));

/** Starts and stops the processes of a deployment on this machine, for `drumline demo`, `drumline dev` and tests. */
export class LocalCluster {
  readonly masters: LocalClusterNode[] = [];
  readonly hosts: LocalClusterNode[] = [];
  /** The master whose dashboard is shown to the user. */
  watched: LocalClusterNode | undefined;
  readonly #options: ClusterOptions;
  #broker: DrumlineProcess | undefined;
  #brokerPort = 0;
  #nats: string;
  #control: MasterClient | undefined;
  #stopping: Promise<boolean> | undefined;
  #starts = 0;

  constructor(options: ClusterOptions) {
    this.#options = options;
    this.#nats = options.nats ?? "";
  }

  get nats(): string {
    return this.#nats;
  }
  get configPath(): string {
    return join(this.#options.directory, "drumline.yaml");
  }
  /** A client for the masters' admin API, which reaches whichever master leads. */
  get control(): MasterClient {
    if (this.#control === undefined) throw new ClusterFailure("masters are not started");
    return this.#control;
  }

  /** Starts the broker, unless a NATS server is given. A restarted broker keeps its port. */
  async startBroker(): Promise<void> {
    if (this.#options.nats !== undefined) return;
    const broker = this.#spawn("broker", ["broker", "--port", String(this.#brokerPort), "--json"]);
    this.#broker = broker;
    const { url } = await broker.ready();
    this.#nats = url;
    this.#brokerPort = Number(new URL(url).port);
  }

  async killBroker(): Promise<void> {
    await this.#broker?.kill();
  }

  async killMasters(): Promise<void> {
    await Promise.all(this.masters.map((master) => master.process.kill()));
  }

  /** Writes the configuration and starts `count` masters. */
  async startMasters(count: number): Promise<void> {
    const { deploymentId, ports: given } = this.#options;
    const bases = given?.masters.slice(0, count) ?? (await freePortTriples(count));
    const masters = bases.map((port) => `127.0.0.1:${port}`);
    if (deploymentId === undefined) {
      await this.run(["init", "--masters", masters.join(","), "--nats", this.#nats, "--config", this.configPath]);
    } else writeFileSync(this.configPath, initFileText({ deploymentId, masters, nats: [this.#nats] }));
    for (const [i, ports] of bases.entries()) {
      const name = `master-${i + 1}`;
      const dataDir = join(this.#options.directory, name);
      const process = this.#spawnMaster(name, dataDir, ports);
      this.masters.push({ name, dataDir, ports, process, ...UNKNOWN });
    }
    await Promise.all(this.masters.map(awaitMember));
    this.#control = new MasterClient(
      this.masters.map((master) => master.apiAddress),
      {},
      { timeoutMs: CALL_MS },
    );
  }

  /** Starts `count` hosts. Resolves when all are ready. */
  async startHosts(count: number): Promise<void> {
    const bases =
      this.#options.ports?.hosts.slice(this.hosts.length, this.hosts.length + count) ??
      (this.#options.fixedHostPorts === true ? await freePortTriples(count) : new Array<number>(count).fill(0));
    for (const ports of bases) {
      const name = `host-${this.hosts.length + 1}`;
      const dataDir = join(this.#options.directory, name);
      const process = this.#spawnHost({ name, dataDir, ports });
      this.hosts.push({ name, dataDir, ports, process, ...UNKNOWN });
    }
    await Promise.all(this.hosts.slice(this.hosts.length - bases.length).map((host) => awaitHost(host)));
  }

  /** Starts the host again with its data. */
  async restartHost(host: LocalClusterNode, flags: readonly string[] = []): Promise<void> {
    host.process = this.#spawnHost(host, flags);
    await awaitHost(host);
  }

  /** Starts an additional host with the given directory. */
  async startHostOn(dataDir: string): Promise<LocalClusterNode> {
    const name = `host-${this.hosts.length + 1}`;
    const process = this.#spawnHost({ name, dataDir, ports: 0 });
    const host = { name, dataDir, ports: 0, process, ...UNKNOWN };
    this.hosts.push(host);
    await awaitHost(host);
    return host;
  }

  /** Starts the master again with its data and ports. */
  async restartMaster(master: LocalClusterNode): Promise<void> {
    master.process = this.#spawnMaster(master.name, master.dataDir, master.ports);
    await awaitMember(master);
  }

  host(hostId: string): LocalClusterNode | undefined {
    return this.hosts.find((host) => host.hostId === hostId);
  }

  /** The ids of all processes, the broker's included. */
  get pids(): number[] {
    const members = [...this.masters, ...this.hosts].map(({ process }) => process.pid);
    return this.#broker === undefined ? members : [this.#broker.pid, ...members];
  }

  get liveHosts(): LocalClusterNode[] {
    return this.hosts.filter((host) => host.process.running);
  }

  /** Runs a CLI command and resolves to its stdout. */
  async run(args: readonly string[]): Promise<string> {
    const { directory } = this.#options;
    try {
      const call = promisify(execFile)(process.execPath, [this.#program, ...args], {
        cwd: directory,
        env: childEnvironment(),
        timeout: COMMAND_LIMIT_MS,
      });
      return (await call).stdout;
    } catch (error) {
      throw new ClusterFailure(`drumline ${args.join(" ")}: ${errorText(error)}`);
    }
  }

  /**
   * Stops hosts, then masters, then the broker, so that no process loses a service that it uses. Resolves to true if
   * all shut down gracefully.
   */
  stop(): Promise<boolean> {
    this.#stopping ??= this.#stop();
    return this.#stopping;
  }

  /** Sends SIGKILL to all running processes. `stop` resolves soon after. */
  kill(): void {
    for (const { process } of [...this.hosts, ...this.masters]) process.signal("SIGKILL");
    this.#broker?.signal("SIGKILL");
  }

  async #stop(): Promise<boolean> {
    this.#control?.close();
    const hosts = await Promise.all(this.hosts.map((host) => host.process.stop()));
    const masters = await Promise.all(this.masters.map((master) => master.process.stop()));
    const broker = (await this.#broker?.stop()) ?? true;
    return [...hosts, ...masters, broker].every(Boolean);
  }

  /** The dashboard URL of a running master, preferably the `watched` master. Empty if no master is running. */
  get dashboard(): string {
    const all = this.watched === undefined ? this.masters : [this.watched, ...this.masters];
    const master = all.find((one) => one.process.running);
    return master === undefined ? "" : `http://${master.httpAddress}/`;
  }

  /** Commands that the user can try now. */
  hints(): string[] {
    const master = this.masters.find((one) => one.process.running);
    const [host] = this.liveHosts;
    if (master === undefined || host === undefined) return [];
    const drumline = "npx drumline";
    const at = `--master ${master.apiAddress}`;
    return [
      `open ${this.dashboard} in a browser`,
      `${drumline} status ${at}`,
      `${drumline} kv put 1 hello world ${at}`,
      `${drumline} kv get 1 hello ${at}`,
      `kill -9 ${host.process.pid}   # ${host.name}; then: ${drumline} status ${at}`,
    ];
  }

  get #program(): string {
    return this.#options.program ?? LAUNCHER;
  }

  #spawnMaster(name: string, dataDir: string, ports: number): DrumlineProcess {
    const args = ["master", "--config", this.configPath, "--data", dataDir, "--ports", String(ports)];
    const { masterFlags = [], downAfterMs } = this.#options;
    return this.#spawn(name, [...args, ...masterFlags, "--down-after", `${downAfterMs}ms`, "--json"]);
  }

  #spawnHost(
    host: Pick<LocalClusterNode, "name" | "dataDir" | "ports">,
    flags: readonly string[] = [],
  ): DrumlineProcess {
    const { name, dataDir, ports } = host;
    const own = [...(this.#options.hostFlags?.(Number(name.slice("host-".length))) ?? []), ...flags];
    const args = ["nodehost", "--config", this.configPath, "--data", dataDir, "--ports", String(ports), ...own];
    const common = ["--label", `name=${name}`, "--down-after", `${this.#options.downAfterMs}ms`, "--json"];
    return this.#spawn(name, [...args, ...common], this.#options.hostProcess);
  }

  #spawn(name: string, args: readonly string[], more?: ClusterOptions["hostProcess"]): DrumlineProcess {
    const { directory } = this.#options;
    if (this.#stopping !== undefined) throw new ClusterFailure("stopping");
    const logs = join(directory, "logs");
    mkdirSync(logs, { recursive: true });
    this.#starts += 1;
    const logPath = join(logs, `${name}.${this.#starts}.log`);
    return new DrumlineProcess({ name, args: [this.#program, ...args], logPath, cwd: directory, ...more });
  }
}

async function awaitMember(member: LocalClusterNode): Promise<void> {
  const { raftAddress, apiAddress, httpAddress } = await member.process.ready();
  Object.assign(member, { raftAddress, apiAddress, httpAddress });
}

async function awaitHost(host: LocalClusterNode): Promise<void> {
  await awaitMember(host);
  host.hostId = (await host.process.ready()).hostId;
}

/**
 * Requests the deployment's status through the master at this address only. If that master is a follower, it asks the
 * leader.
 */
export async function fetchDeploymentStatus(apiAddress: string, timeoutMs = CALL_MS): Promise<DetailedStatus> {
  const client = new MasterClient(apiAddress);
  try {
    return await client.detailed.status({ timeoutMs });
  } finally {
    client.close();
  }
}
