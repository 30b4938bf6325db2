/**
 * A deployment of processes from different builds: three masters, three hosts, and the embedded broker. A process keeps
 * its directory and ports when another build replaces it, as in a rolling upgrade.
 */

import { execFile } from "node:child_process";
import { readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { promisify } from "node:util";
import type { Deadline } from "../../deploy/cli/local/deadline.js";
import { childEnvironment, DrumlineProcess } from "../../deploy/cli/local/drumline-process.js";
import { fetchDeploymentStatus } from "../../deploy/cli/local/local-cluster.js";
import { freePortTriples } from "../../deploy/cli/local/ports.js";
import { HostClient, MasterClient } from "../../shared/client/index.js";
import { tempDir } from "../kit/temp.js";
import { writeBankModule } from "./bank-app.js";
import { exportUrl } from "./build.js";
import { writeOfficeModule } from "./office-app.js";

/** With this value hosts report twice a second, and a new leading master begins to plan after 3 seconds. */
const DOWN_AFTER = "5s";
/** Polls rarely, because starting processes needs the processors. */
const POLL = { everyMs: 200 };
/** Ends a hanging process; an orderly stop takes a second. */
const STOP_LIMIT_MS = 60_000;

export const MASTERS = ["m1", "m2", "m3"] as const;
export const HOSTS = ["h1", "h2", "h3"] as const;
export type Name = (typeof MASTERS | typeof HOSTS)[number];

export function isHost(name: Name): boolean {
  return name.startsWith("h");
}

/** What hosts run. */
export interface HostSetup {
  /** Hosts offer bank-app.ts. */
  readonly withBank?: boolean;
  /** Hosts offer office-app.ts. */
  readonly withOffice?: boolean;
  /** Paths of further modules, which a host reads at each start. */
  readonly modules?: readonly string[];
  readonly nodeFlags?: readonly string[];
}

export class MixedDeployment {
  readonly control: MasterClient;
  readonly #dir: string;
  readonly #ports: ReadonlyMap<Name, number>;
  readonly #limit: Deadline;
  readonly #running = new Map<Name | "broker", DrumlineProcess>();
  #starts = 0;
  #setup: HostSetup = {};

  private constructor(dir: string, ports: ReadonlyMap<Name, number>, limit: Deadline) {
    this.#dir = dir;
    this.#ports = ports;
    this.#limit = limit;
    this.control = new MasterClient(
      MASTERS.map((name) => this.apiAddress(name)),
      {},
      { timeoutMs: 2_000 },
    );
  }

  /** `program`: the `main` of the build with which all processes start. */
  static async start(
    t: TestContext,
    program: string,
    limit: Deadline,
    setup: HostSetup = {},
  ): Promise<MixedDeployment> {
    const names = [...MASTERS, ...HOSTS];
    const bases = await freePortTriples(names.length);
    const ports = new Map(names.map((name, i) => [name, bases[i] ?? 0]));
    const started: { deployment?: MixedDeployment } = {};
    // Hooks run in order, so the processes end before their directory is removed.
    t.after(() => started.deployment?.close());
    const deployment = new MixedDeployment(await tempDir(), ports, limit);
    started.deployment = deployment;
    deployment.#setup = setup;
    const broker = deployment.#spawn("broker", [program, "broker", "--port", "0", "--json"]);
    const masters = MASTERS.map((name) => ports.get(name)).join(",");
    const { url } = await broker.ready();
    await deployment.run(program, `init --masters ${masters} --nats ${url} --down-after ${DOWN_AFTER}`);
    await Promise.all(names.map((name) => deployment.#startProcess(name, program).ready()));
    await deployment.awaitHealthy();
    return deployment;
  }

  raftAddress(name: Name): string {
    return `127.0.0.1:${this.#ports.get(name)}`;
  }

  /** The feature level in the directory of a host; undefined while releases can open it. */
  storedLevel(name: Name): number | undefined {
    return JSON.parse(readFileSync(join(this.#dir, name, "host.json"), "utf8")).featureLevel;
  }

  /** Saves a snapshot of every replica of a host. */
  async snapshot(name: Name): Promise<void> {
    const client = new HostClient(this.apiAddress(name));
    try {
      for (const { shardId } of (await client.info()).clusterInfo) {
        await this.#limit.until("a snapshot", () => client.requestSnapshot(shardId, { compactionOverhead: 1 }));
      }
    } finally {
      client.close();
    }
  }

  apiAddress(name: Name): string {
    return `127.0.0.1:${(this.#ports.get(name) ?? 0) + 1}`;
  }

  get hostAddresses(): string[] {
    return [...this.#ports.keys()].filter(isHost).map((name) => this.apiAddress(name));
  }

  /** Runs `drumline <words>` of a build; resolves to its stdout, rejects when it fails. */
  async run(program: string, words: string): Promise<string> {
    const options = { cwd: this.#dir, env: childEnvironment() };
    return (await promisify(execFile)(process.execPath, [program, ...words.split(" ")], options)).stdout;
  }

  /**
   * Stops the process in an orderly way and starts this build on its directory; resolves when the masters see it
   * working. `whileAway` runs in between.
   */
  async replace(name: Name, program: string, whileAway?: () => Promise<void>): Promise<void> {
    const starts = await this.#startsOf(name);
    await this.#stop(name);
    await whileAway?.();
    await this.#startProcess(name, program).ready();
    // The masters may still show the state of the host from before it stopped.
    const isHeard = async () => !isHost(name) || (await this.#startsOf(name)) > starts;
    await this.#limit.until(`the masters hear ${name}`, isHeard, POLL);
    await this.awaitHealthy();
  }

  async kill(name: Name): Promise<void> {
    await this.#running.get(name)?.kill();
  }

  /** Kills the process, and starts this build on its directory. */
  async crash(name: Name, program: string): Promise<void> {
    await this.kill(name);
    await this.#startProcess(name, program).ready();
  }

  /** Like `replace` for a host, but does not wait until the masters trust a host again that has been down repeatedly. */
  async restart(name: Name, program: string): Promise<void> {
    const starts = await this.#startsOf(name);
    await this.#stop(name);
    await this.#startProcess(name, program).ready();
    await this.#limit.until(`the masters hear ${name}`, async () => (await this.#startsOf(name)) > starts, POLL);
    await this.awaitShards();
  }

  async awaitShards(): Promise<void> {
    const isHealthy = async () => (await this.control.shards()).every(({ state }) => state === "healthy");
    await this.#limit.until("all shards healthy", isHealthy, POLL);
  }

  /** The size of the largest log of a running process. */
  get logBytes(): number {
    return Math.max(...[...this.#running.values()].map(({ logPath }) => statSync(logPath).size));
  }

  async moveLeader(shardId: number, to: Name): Promise<void> {
    const move = () => this.control.moveLeader(shardId, this.raftAddress(to)).then(() => true);
    await this.#limit.until(`${to} leads shard ${shardId}`, move, POLL);
  }

  /** The processes that have ended by themselves. */
  get ended(): string[] {
    return [...this.#running].filter(([, process]) => !process.running).map(([name]) => name);
  }

  /** Starts this build on the directory of the process; resolves when its log contains the text. */
  async awaitRefusal(name: Name, program: string, text: RegExp): Promise<void> {
    await this.#stop(name);
    this.#startProcess(name, program);
    await this.awaitLog([name], text);
  }

  /** Resolves when one of these processes has logged the text since its last start. */
  async awaitLog(names: readonly Name[], text: RegExp): Promise<void> {
    const says = (name: Name) => text.test(readFileSync(this.#running.get(name)?.logPath ?? "", "utf8"));
    await this.#limit.until(`${names.join(" or ")} says ${text}`, () => names.some(says), POLL);
  }

  /** Waits until every master reaches the others and knows a leader, all hosts are up, and all shards are healthy. */
  async awaitHealthy(): Promise<void> {
    const isHealthy = async (): Promise<boolean> => {
      const [hosts, shards] = [await this.control.hosts(), await this.control.shards()];
      const problems = [
        ...(hosts.length === this.hostAddresses.length ? [] : [`${hosts.length} hosts known`]),
        ...hosts.filter((h) => h.state !== "up").map((h) => `${h.apiAddress} is ${h.state}: ${h.reason}`),
        ...shards.filter((s) => s.state !== "healthy").map((s) => `shard ${s.shardId} ${s.state}: ${s.reason}`),
      ];
      for (const name of MASTERS) {
        const status = await fetchDeploymentStatus(this.apiAddress(name));
        const missing = status.masters.filter((m) => m.reachable !== true).length;
        if (status.leaderId === 0 || missing > 0) problems.push(`${name} misses ${missing} masters`);
      }
      if (problems.length > 0) throw new Error(problems.join("; "));
      return true;
    };
    await this.#limit.until("all masters reachable, all hosts up, all shards healthy", isHealthy, POLL);
  }

  /** Number of starts of a host, according to the masters. */
  async #startsOf(name: Name): Promise<number> {
    const apiAddress = this.apiAddress(name);
    const host = (await this.control.hosts()).find((row) => row.apiAddress === apiAddress);
    return host?.incarnation ?? 0;
  }

  async #stop(name: Name): Promise<void> {
    const stopped = await this.#running.get(name)?.stop(STOP_LIMIT_MS);
    if (stopped !== true) throw new Error(`${name} did not stop in order`);
  }

  #startProcess(name: Name, program: string): DrumlineProcess {
    const verb = isHost(name) ? "nodehost" : "master";
    const ports = String(this.#ports.get(name));
    const args = [program, verb, "--data", name, "--ports", ports, "--json"];
    if (!isHost(name)) return this.#spawn(name, args);
    const { withBank = false, withOffice = false, modules = [], nodeFlags = [] } = this.#setup;
    const objectsUrl = (): string => exportUrl(join(program, "../../../.."), "drumline/objects");
    const directory = join(this.#dir, `${name}-app`);
    if (withBank) args.push("--app-module", writeBankModule(directory, objectsUrl()));
    if (withOffice) args.push("--app-module", writeOfficeModule(directory, objectsUrl()));
    return this.#spawn(name, [...nodeFlags, ...args, ...modules.flatMap((path) => ["--app-module", path])]);
  }

  #spawn(name: Name | "broker", args: readonly string[]): DrumlineProcess {
    this.#starts += 1;
    const logPath = join(this.#dir, `${name}.${this.#starts}.log`);
    const process = new DrumlineProcess({ name, args, logPath, cwd: this.#dir });
    this.#running.set(name, process);
    return process;
  }

  async close(): Promise<void> {
    this.control.close();
    const { broker, ...rest } = Object.fromEntries(this.#running);
    await Promise.all(Object.values(rest).map((process) => process?.stop()));
    await broker?.stop();
  }
}
